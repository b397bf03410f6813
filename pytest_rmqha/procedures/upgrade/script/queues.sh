# A queue's type and arguments cannot change. So its messages and bindings move to a temporary quorum queue,
# upgrade-backlog.NAME, and from there to the new queue.
replace_queues() {
  local broker=${BROKERS[0]} plugins missing
  wait_until_healthy "$broker"
  plugins=$(evaluate "$broker" '[atom_to_list(Plugin) || Plugin <- rabbit_plugins:active()]')
  if ! grep -qx rabbitmq_shovel <<<"$plugins"; then
    remember enabled-shovel
    run_on_host "$broker" rabbitmq-plugins --quiet enable rabbitmq_shovel ||
      fail "Add rabbitmq_shovel to the file enabled_plugins of $broker, and restart that broker."
  fi

  remember clients-paused
  pause_clients
  move_queues to_backlog
  missing=$(list_missing_queues)
  if [[ -n $missing ]] || ! is_remembered imported; then
    import_definitions
    remember imported
  fi
  require "A client may have declared the old queue again. Stop it." list_missing_queues
  wait_until_healthy "$broker"
  move_queues from_backlog
  on_queues from_backlog '[rabbit_policy:delete(Vhost, <<"upgrade-backlog">>, User) || Vhost <- Vhosts], []'
  if declare -F update_definitions >/dev/null; then
    update_definitions
  fi
  resume_clients
  forget clients-paused

  if is_remembered enabled-shovel; then
    run_on_host "$broker" rabbitmq-plugins --quiet disable rabbitmq_shovel
  fi
}

# move_queues to_backlog|from_backlog
move_queues() {
  remove_shovels
  wait_for "the clients to disconnect" list_queue_users "$1"
  if [[ $1 == to_backlog ]]; then
    confirm_new_routing_keys
    declare_backlog_queues
  fi
  require "Consume some of the messages, or raise the limit." list_overflows "$1"
  start_shovels "$1"
  wait_for "the messages to move" on_queues "$1" 'lists:append([ListMessages(From) || {From, _, _} <- Moves])'
  remove_shovels
  wait_for "the shovels to disconnect" list_queue_users "$1"
  if [[ $1 == to_backlog ]]; then
    sleep "$QUIET_SECONDS"
  fi
  require "It was not deleted. Stop its clients." delete_unused_queues "$1"
}

# on_queues DIRECTION ERLANG evaluates the code with these definitions. Moves has what is still to be done.
on_queues() {
  evaluate "${BROKERS[0]}" '
    [Direction, Replacements] = Input,
    User = <<"upgrade.sh">>,
    Vhosts = lists:usort([Vhost || #{<<"vhost">> := Vhost} <- Replacements]),
    Describe = fun rabbit_misc:rs/1,
    Exists = fun(Resource) -> rabbit_amqqueue:lookup(Resource) =/= {error, not_found} end,
    Lookup = fun(Resource) -> {ok, Queue} = rabbit_amqqueue:lookup(Resource), Queue end,
    Setting = fun(Key, Resource, Choose) ->
      Policy = rabbit_policy:get(Key, Lookup(Resource)),
      case rabbit_misc:table_lookup(amqqueue:get_arguments(Lookup(Resource)), <<"x-", Key/binary>>) of
        {_, Argument} -> Choose(Argument, Policy);
        undefined -> Policy
      end
    end,
    DeadLetter = fun(Key, Resource) -> Setting(<<"dead-letter-", Key/binary>>, Resource, fun(Own, _) -> Own end) end,

    Old = fun(#{<<"vhost">> := Vhost, <<"name">> := Name}) -> rabbit_misc:r(Vhost, queue, Name) end,
    Backlog = fun
      (#{<<"new">> := null}) -> none;
      (#{<<"vhost">> := Vhost, <<"name">> := Name}) -> rabbit_misc:r(Vhost, queue, <<"upgrade-backlog.", Name/binary>>)
    end,
    New = fun(#{<<"vhost">> := Vhost, <<"new">> := #{<<"name">> := Name}}) -> rabbit_misc:r(Vhost, queue, Name) end,
    Properties = fun({resource, _, queue, Name} = Resource) ->
      Queue = Lookup(Resource),
      [<<"rabbit">>, Type | _] = string:lexemes(atom_to_binary(amqqueue:get_type(Queue), utf8), "_"),
      Arguments = maps:remove(<<"x-queue-type">>, rabbit_misc:amqp_table(amqqueue:get_arguments(Queue))),
      #{<<"name">> => Name, <<"type">> => Type, <<"arguments">> => Arguments,
        <<"durable">> => amqqueue:is_durable(Queue), <<"auto_delete">> => amqqueue:is_auto_delete(Queue)}
    end,
    IsNew = fun(Resource, #{<<"new">> := Wanted}) ->
      is_map(Wanted) andalso Exists(Resource) andalso maps:with(maps:keys(Wanted), Properties(Resource)) =:= Wanted
    end,
    Moves = case Direction of
      <<"to_backlog">> -> [{Old(R), Backlog(R), R} || R <- Replacements, Exists(Old(R)), not IsNew(Old(R), R)];
      <<"from_backlog">> -> [{Backlog(R), New(R), R} || R <- Replacements, Backlog(R) =/= none, Exists(Backlog(R))]
    end,

    % The statistics lag, so the queue itself is asked. A channel is a publisher from its first message until it closes.
    Count = fun(Resource) ->
      Queue = Lookup(Resource),
      Pid = amqqueue:get_pid(Queue),
      case amqqueue:get_type(Queue) of
        rabbit_classic_queue ->
          {dictionary, Dictionary} = rpc:call(node(Pid), erlang, process_info, [Pid, dictionary]),
          Channels = [Channel || {{credit_to, Channel}, _} <- Dictionary],
          Counts = maps:from_list(rabbit_amqqueue:info(Queue, [messages, message_bytes, consumers])),
          Counts#{clients => max(length(Channels), maps:get(consumers, Counts))};
        rabbit_quorum_queue ->
          {ok, {_, State}, _} = ra:leader_query(Pid, {rabbit_fifo, overview, []}),
          #{messages => maps:get(num_messages, State),
            message_bytes => maps:get(enqueue_message_bytes, State) + maps:get(checkout_message_bytes, State),
            clients => maps:get(num_enqueuers, State) + maps:get(num_consumers, State)}
      end
    end,
    ListNonzero = fun(Key, Resource) ->
      Number = maps:get(Key, Count(Resource)),
      [io_lib:format("~ts has ~w ~s", [Describe(Resource), Number, Key]) || Number =/= 0]
    end,
    ListMessages = fun(Resource) -> ListNonzero(messages, Resource) end,
    ListClients = fun(Resource) -> ListNonzero(clients, Resource) end,
    '"$2" "[\"$1\", $REPLACED_QUEUES]"
}

# A queue that dead-letters to another by its name is a publisher too, and no binding can catch its messages.
list_queue_users() {
  on_queues "$1" '
    Sources = [From || {From, _, _} <- Moves],
    Parked = [Backlog(R) || R <- Replacements],
    Feeders = [Other || Vhost <- Vhosts, Other <- rabbit_amqqueue:list_names(Vhost) -- (Sources ++ Parked),
      DeadLetter(<<"exchange">>, Other) =:= <<>>,
      lists:member({resource, Vhost, queue, DeadLetter(<<"routing-key">>, Other)}, Sources)],
    lists:append([ListClients(From) || From <- Sources])
    ++ [[Problem, ", and no queue replaces it"] || {From, none, _} <- Moves, Problem <- ListMessages(From)]
    ++ [[Problem, ", and dead-letters to a replaced queue"] || Other <- Feeders, Problem <- ListMessages(Other)]'
}

# This runs before the first change. A classic queue knows its publishers only through flow control.
list_obstacles_to_replacement() {
  local file
  file=$(evaluate "${BROKERS[0]}" '
    {ok, File} = application:get_env(rabbit, enabled_plugins_file),
    [File || filelib:is_file(File), not lists:member(rabbitmq_shovel, rabbit_plugins:active())]') || return
  if [[ -n $file ]] && ! run_on_host "${BROKERS[0]}" test -w "$file"; then
    echo "$file is read-only, so add rabbitmq_shovel to it and restart ${BROKERS[0]}"
  fi
  on_queues to_backlog '
    [io_lib:format("~s is false, which hides the publishers of classic queues, so remove that setting", [Key])
      || Key <- [mirroring_flow_control, classic_queue_flow_control], application:get_env(rabbit, Key) =:= {ok, false}]
    ++ [[Describe(New(R)), " exists with other properties, so choose another name and rehearse again"]
      || R <- Replacements, Backlog(R) =/= none, New(R) =/= Old(R), Exists(New(R)), not IsNew(New(R), R)]'
}

confirm_new_routing_keys() {
  local queues
  queues=$(on_queues to_backlog '
    [Problem || {From, To, _} <- Moves, To =/= none, is_binary(DeadLetter(<<"exchange">>, From)),
      DeadLetter(<<"routing-key">>, From) =:= undefined, Problem <- ListMessages(From)]')
  if [[ -n $queues ]]; then
    ask "$queues. A moved message has its queue's name as its routing key. If it expires or is rejected, your" \
      "dead-letter exchange may then drop it. To avoid that, answer no, and let the consumers empty these queues."
  fi
}

list_missing_queues() {
  on_queues from_backlog '
    [[Describe(New(R)), " does not exist as it is defined"]
      || R <- Replacements, Backlog(R) =/= none, not IsNew(New(R), R)]'
}

# The policy hides yours, whose limits could drop messages. A message with a TTL of its own goes to the same exchange.
declare_backlog_queues() {
  on_queues to_backlog '
    Declare = fun(From, {resource, Vhost, queue, _} = To) ->
      ok = rabbit_policy:set(Vhost, <<"upgrade-backlog">>, <<"^upgrade-backlog[.]">>,
        [{<<"overflow">>, <<"reject-publish">>}], 1000000, <<"queues">>, User),
      Arguments = [{<<"x-dead-letter-", Key/binary>>, longstr, DeadLetter(Key, From)}
        || is_binary(DeadLetter(<<"exchange">>, From)), Key <- [<<"exchange">>, <<"routing-key">>],
           is_binary(DeadLetter(Key, From))],
      Type = {<<"x-queue-type">>, longstr, <<"quorum">>},
      {new, _} = rabbit_amqqueue:declare(To, true, false, [Type | Arguments], none, User)
    end,
    [Declare(From, To) || {From, To, _} <- Moves, To =/= none, not Exists(To)],
    []'
}

# A queue at its length limit drops its oldest messages. The new queue's arguments count before it exists.
list_overflows() {
  on_queues "$1" '
    [io_lib:format("the messages of ~ts exceed the new ~s of ~w", [Describe(From), Key, Limit])
      || {From, To, #{<<"new">> := #{<<"arguments">> := Arguments}}} <- Moves,
         amqqueue:get_type(Lookup(To)) =/= rabbit_stream_queue,
         {Key, Measure} <- [{<<"max-length">>, messages}, {<<"max-length-bytes">>, message_bytes}],
         Limit <- [min(Setting(Key, To, fun erlang:min/2), maps:get(<<"x-", Key/binary>>, Arguments, undefined))],
         is_integer(Limit), maps:get(Measure, Count(From)) + maps:get(Measure, Count(To)) > Limit]'
}

# Each new binding comes before the old one goes. A shovel removes a message once its destination has confirmed it.
start_shovels() {
  on_queues "$1" '
    Rebind = fun({binding, Exchange, Key, _, Arguments} = Binding, To) ->
      ok = rabbit_binding:add({binding, Exchange, Key, To, Arguments}, User),
      ok = rabbit_binding:remove(Binding, fun(_, _) -> ok end, User)
    end,
    Start = fun({resource, Vhost, queue, Source} = From, {resource, _, queue, Destination} = To, #{<<"name">> := Name}) ->
      [Rebind(Binding, To) || Binding <- rabbit_binding:list_for_destination(From),
        {binding, {resource, _, exchange, Exchange}, _, _, _} <- [Binding], Exchange =/= <<>>],
      Messages = maps:get(messages, Count(From)),
      Uri = iolist_to_binary(["amqp:///" | [io_lib:format("%~2.16.0B", [Byte]) || <<Byte>> <= Vhost]]),
      Shovel = [{<<"src-uri">>, Uri}, {<<"src-queue">>, Source}, {<<"dest-uri">>, Uri},
        {<<"dest-queue">>, Destination}, {<<"ack-mode">>, <<"on-confirm">>}],
      ok = rabbit_runtime_parameters:set(Vhost, <<"shovel">>, <<"upgrade-backlog.", Name/binary>>, Shovel, none),
      io_lib:format("Moving ~w messages from ~ts to ~ts.", [Messages, Describe(From), Destination])
    end,
    [Start(From, To, R) || {From, To, R} <- Moves, To =/= none]'
}

remove_shovels() {
  on_queues to_backlog '
    [ok = rabbit_runtime_parameters:clear(Vhost, <<"shovel">>, Name, User)
      || R <- Replacements, {resource, Vhost, queue, Name} <- [Backlog(R)],
         rabbit_runtime_parameters:lookup(Vhost, <<"shovel">>, Name) =/= not_found],
    []'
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
    Uses = lists:append([ListUses(From) || {From, _, _} <- Moves]),
    [Delete(From) || Uses =:= [], {From, _, _} <- Moves],
    Uses'
}
