SHOVEL_PREFETCH=1000

# With a stricter umask, root would leave a file that the broker cannot read at its next boot.
change_shovel_plugin() {
  run_on_host "${BROKERS[0]}" sh -c 'umask 022 && exec rabbitmq-plugins --quiet "$1" rabbitmq_shovel' sh "$1"
}

enable_shovel_plugin() {
  local plugins
  plugins=$(evaluate "${BROKERS[0]}" '[atom_to_list(Plugin) || Plugin <- rabbit_plugins:active()]')
  if ! grep -qx rabbitmq_shovel <<<"$plugins"; then
    remember enabled-shovel
    change_shovel_plugin enable ||
      fail "Add rabbitmq_shovel to the file enabled_plugins of ${BROKERS[0]}, and restart that broker."
  fi
}

# A queue's type and arguments cannot change. So its messages and bindings move to a temporary quorum queue,
# upgrade-backlog.NAME, and from there to the new queue.
replace_queues() {
  local broker=${BROKERS[0]} missing
  wait_until_healthy "$broker"
  enable_shovel_plugin
  if ! is_remembered clients-paused; then
    check_replacement
  fi
  record_counts_before_pause
  remember clients-paused
  pause_clients

  move_queues to_backlog old
  missing=$(list_missing_queues)
  if [[ -n $missing ]] || ! is_remembered imported; then
    import_definitions
    remember imported
  fi
  require "A client may have declared the old queue again. Stop it." list_missing_queues
  wait_until_healthy "$broker"
  move_queues from_backlog backlog
  remove_backlog_objects
  if declare -F update_definitions >/dev/null; then
    update_definitions
    account_for_messages
  fi

  resume_clients
  forget counts
  forget clients-paused
  if is_remembered enabled-shovel; then
    change_shovel_plugin disable
  fi
}

# move_queues DIRECTION PLACE, where PLACE is that of the sources in count_messages
move_queues() {
  remove_shovels
  wait_for "the clients to disconnect" list_queue_users "$1"
  if [[ $1 == to_backlog ]]; then
    check_replacement
    declare_backlog_queues
  fi
  account_for_messages
  if [[ $1 == from_backlog ]]; then
    require "Consume some of the messages, or raise the limit." list_overflows
  fi

  move_bindings "$1"
  remember shovels
  wait_for "the messages to move" continue_moves "$1"
  remove_shovels
  wait_for "the shovels to disconnect" list_shovel_users "$1"
  if [[ $1 == to_backlog ]]; then
    sleep "$QUIET_SECONDS"
  fi

  account_for_messages after_move
  forget_empty_queues "$2"
  report_counts
  require "It was not deleted. Stop its clients." delete_unused_queues "$1"
}

list_queue_users() {
  on_queues "$1" '
    lists:append([ListClients(From) || {From, _, _} <- Moves])
    ++ [[Problem, ", and no queue replaces it"] || {From, none, _} <- Moves, Problem <- ListMessages(From)]
    ++ [[Problem, ", and may dead-letter to a replaced queue"]
      || Direction =:= <<"to_backlog">>, Feeder <- ListFeeders(), Problem <- ListMessages(Feeder) ++ ListClients(Feeder)]'
}

list_shovel_users() {
  on_queues "$1" 'lists:append([ListClients(From) || {From, _, _} <- Moves])'
}

list_missing_queues() {
  on_queues from_backlog '
    [[Describe(New(R)), " does not exist as it is defined"]
      || R <- Replacements, Backlog(R) =/= none, not IsNew(New(R), R)]'
}

# The two policies hide yours, whose limits could drop messages. A message with a TTL of its own keeps its dead-letter
# route. If that names a replaced queue, which is missing for a while, the exchange of that queue stands in for it.
declare_backlog_queues() {
  on_queues to_backlog '
    Hide = fun(Vhost) ->
      Name = <<"upgrade-backlog">>,
      Pattern = <<"^upgrade-backlog[.]">>,
      Priority = 1000000000000,
      Unlimited = {<<"delivery-limit">>, 1000000000},
      ok = rabbit_policy:set(Vhost, Name, Pattern, [{<<"overflow">>, <<"reject-publish">>}], Priority, <<"all">>, User),
      ok = rabbit_policy:set_op(Vhost, Name, Pattern, [Unlimited], Priority, <<"queues">>, User)
    end,
    ChooseExchange = fun(Queue) ->
      case [Fanout(R) || {From, To, R} <- Moves, To =/= none, NamesQueue(Queue, From)] of
        [{resource, _, exchange, Name}] -> Name;
        [] -> DeadLetter(<<"exchange">>, Queue)
      end
    end,
    Declare = fun(From, To) ->
      Queue = Lookup(From),
      Route = [{<<"x-dead-letter-exchange">>, ChooseExchange(Queue)}
        | [{<<"x-dead-letter-", Key/binary>>, DeadLetter(Key, Queue)} || Key <- [<<"routing-key">>, <<"strategy">>]]],
      Arguments = [{Key, longstr, Value} || is_binary(DeadLetter(<<"exchange">>, Queue)), {Key, Value} <- Route, is_binary(Value)],
      Type = {<<"x-queue-type">>, longstr, <<"quorum">>},
      {new, _} = rabbit_amqqueue:declare(To, true, false, [Type | Arguments], none, User)
    end,
    [Hide(Vhost) || Vhost <- lists:usort([Vhost || {_, {resource, Vhost, _, _}, _} <- Moves])],
    [Declare(From, To) || {From, To, _} <- Moves, To =/= none, not Exists(To)],
    []'
}

# A queue at its length limit drops its oldest messages.
list_overflows() {
  on_queues from_backlog '
    [io_lib:format("the messages of ~ts exceed the new ~s of ~w", [Describe(From), Key, Most])
      || {From, To, _} <- Moves, {Key, Most} <- ListExceeded(Lookup(To), [From, To])]'
}

# Each new binding comes before the old one goes. A shovel publishes to a fanout exchange that leads only to the
# destination: the message then keeps its routing key, and its CC header has no effect.
move_bindings() {
  on_queues "$1" '
    Unbind = fun(Binding) -> ok = rabbit_binding:remove(Binding, fun(_, _) -> ok end, User) end,
    Rebind = fun({binding, Exchange, Key, _, Arguments} = Binding, To) ->
      ok = rabbit_binding:add({binding, Exchange, Key, To, Arguments}, User),
      Unbind(Binding)
    end,
    Move = fun(From, {resource, _, queue, Destination} = To, R) ->
      rabbit_exchange:declare(Fanout(R), fanout, true, false, false, [], User),
      ok = rabbit_binding:add({binding, Fanout(R), <<>>, To, []}, User),
      [Unbind(Binding) || {binding, _, _, Other, _} = Binding <- rabbit_binding:list_for_source(Fanout(R)), Other =/= To],
      [Rebind(Binding, To) || Binding <- rabbit_binding:list_for_destination(From),
        {binding, {resource, _, exchange, Exchange}, _, _, _} <- [Binding], Exchange =/= <<>>],
      io_lib:format("Moving ~w messages from ~ts to ~ts.", [maps:get(messages, Count(From)), Describe(From), Destination])
    end,
    [Move(From, To, R) || {From, To, R} <- Moves, To =/= none]'
}

# Prints what is left to move. It prints nothing if the counts are alarming, so that the shovels are removed at once.
continue_moves() {
  local counts alarms
  counts=$(count_messages) || return
  alarms=$(compare_counts vanished "$counts")$(compare_counts surplus "$counts")
  if [[ -z $alarms ]]; then
    start_shovels "$1"
  fi
}

# A shovel removes a message once its destination has confirmed it. It deletes itself after the messages that it found
# at its start, so it also ends if this script is killed. Messages that arrive later get another shovel.
start_shovels() {
  on_queues "$1" '
    Start = fun({resource, Vhost, queue, Source}, {resource, _, exchange, Name}) ->
      Uri = iolist_to_binary(["amqp:///" | [io_lib:format("%~2.16.0B", [Byte]) || <<Byte>> <= Vhost]]),
      Shovel = [{<<"src-uri">>, Uri}, {<<"src-queue">>, Source}, {<<"src-delete-after">>, <<"queue-length">>},
        {<<"src-prefetch-count">>, Further}, {<<"dest-uri">>, Uri}, {<<"dest-exchange">>, Name},
        {<<"ack-mode">>, <<"on-confirm">>}],
      [ok = rabbit_runtime_parameters:set(Vhost, <<"shovel">>, Name, Shovel, none)
        || rabbit_runtime_parameters:lookup(Vhost, <<"shovel">>, Name) =:= not_found]
    end,
    Left = [{From, R, Problem} || {From, To, R} <- Moves, To =/= none, Problem <- ListMessages(From)],
    [Start(From, Fanout(R)) || {From, R, _} <- Left],
    [Problem || {_, _, Problem} <- Left]' "$SHOVEL_PREFETCH"
}

remove_shovels() {
  if is_remembered shovels; then
    on_queues to_backlog '
      [rabbit_runtime_parameters:clear(Vhost, <<"shovel">>, Name, User)
        || R <- Replacements, {resource, Vhost, queue, Name} <- [Backlog(R)],
           rabbit_runtime_parameters:lookup(Vhost, <<"shovel">>, Name) =/= not_found],
      []'
    forget shovels
  fi
}

# No queue is deleted unless all can be. Only a classic queue can also refuse by itself to be deleted with messages.
delete_unused_queues() {
  on_queues "$1" '
    ListUses = fun(From) -> ListClients(From) ++ ListMessages(From) end,
    Delete = fun(From) ->
      IsClassic = amqqueue:get_type(Lookup(From)) =:= rabbit_classic_queue,
      [] = ListUses(From),
      {ok, _} = rabbit_amqqueue:delete(Lookup(From), IsClassic, IsClassic, User)
    end,
    Feeders = [Feeder || Direction =:= <<"to_backlog">>, Feeder <- ListFeeders()],
    Uses = lists:append([ListUses(Resource) || Resource <- [From || {From, _, _} <- Moves] ++ Feeders]),
    [Delete(From) || Uses =:= [], {From, _, _} <- Moves],
    Uses'
}

remove_backlog_objects() {
  on_queues from_backlog '
    [rabbit_exchange:delete(Fanout(R), false, User) || R <- Replacements, Backlog(R) =/= none],
    [rabbit_policy:delete(Vhost, <<"upgrade-backlog">>, User) || Vhost <- Vhosts],
    [rabbit_policy:delete_op(Vhost, <<"upgrade-backlog">>, User) || Vhost <- Vhosts],
    []'
}
