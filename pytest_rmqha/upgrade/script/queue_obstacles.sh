# This runs before the first change, and once more when the clients have disconnected.
check_replacement() {
  local hazards
  hazards=$(list_hazards)
  [[ -z $hazards ]] || refuse_replacement "$hazards"
}

# refuse_replacement LINES, as list_hazards prints them
refuse_replacement() {
  local advice problem reasons=''
  while IFS=$'\t' read -r _ _ _ advice problem; do
    reasons+=" $problem. $advice"
  done <<<"$1"
  fail "Messages could be lost while the queues are replaced:$reasons"
}

# Prints what could lose messages however long the operator takes. The fields of a line are separated by tabs: the
# number of the replacement, old or new for the queue that is meant, the key that is at fault, the advice, the problem.
list_hazards() {
  on_queues to_backlog '
    [Changed, Removed] = Further,
    Get = fun proplists:get_value/2,
    Later = "Leave this change out of the new definitions, and make it after the upgrade.",
    ByHand = "Migrate this queue by hand, as the manual describes, and rehearse again.",
    Hazard = fun(Side, Key, Advice, Resource, Text) -> [Side, $\t, Key, $\t, Advice, $\t, Describe(Resource), " ", Text] end,

    % The policies as they will be after the import.
    ToPolicy = fun(#{<<"vhost">> := Vhost, <<"name">> := Name}, Value) ->
      [{vhost, Vhost}, {name, Name}, {pattern, maps:get(<<"pattern">>, Value)},
       {list_to_atom("apply-to"), maps:get(<<"apply-to">>, Value, <<"all">>)},
       {definition, maps:to_list(maps:get(<<"definition">>, Value))}, {priority, maps:get(<<"priority">>, Value, 0)}]
    end,
    Merge = fun(Component, Present, Imported) ->
      Identify = fun(Policy) -> [Component, Get(vhost, Policy), Get(name, Policy)] end,
      Outdated = Removed ++ lists:map(Identify, Imported),
      Imported ++ [Policy || Policy <- Present, not lists:member(Identify(Policy), Outdated)]
    end,
    Policies = Merge(<<"policy">>, rabbit_policy:list(),
      [ToPolicy(Entry, Entry) || Entry <- maps:get(<<"policies">>, Changed, [])]),
    OperatorPolicies = Merge(<<"operator_policy">>, rabbit_policy:list_op(),
      [ToPolicy(Entry, Value) || #{<<"component">> := <<"operator_policy">>, <<"value">> := Value} = Entry
        <- maps:get(<<"parameters">>, Changed, [])]),

    % The broker chooses freely among matching policies of one priority, so the new queue has a variant for each.
    ListCandidates = fun(Queue, Choices) ->
      case rabbit_policy:match_all(Queue, Choices) of
        [] -> [undefined];
        [First | _] = Matching -> [Policy || Policy <- Matching, Get(priority, Policy) == Get(priority, First)]
      end
    end,
    Predict = fun(#{<<"vhost">> := Vhost, <<"new">> := Wanted} = R) ->
      Types = case Wanted of #{<<"type">> := Stated} -> [Stated]; _ -> [<<"classic">>, <<"quorum">>] end,
      #{<<"durable">> := IsDurable, <<"auto_delete">> := IsAutoDelete, <<"arguments">> := Arguments} = Wanted,
      Queues = [amqqueue:new(New(R), none, IsDurable, IsAutoDelete, none, rabbit_misc:to_amqp_table(Arguments), Vhost, #{},
        binary_to_atom(<<"rabbit_", Type/binary, "_queue">>, utf8)) || Type <- Types],
      [amqqueue:set_operator_policy(amqqueue:set_policy(Queue, Policy), OperatorPolicy) || Queue <- Queues,
        Policy <- ListCandidates(Queue, Policies), OperatorPolicy <- ListCandidates(Queue, OperatorPolicies)]
    end,

    CheckLifetime = fun(Side, Queue, AdviceForQueue) ->
      Resource = amqqueue:get_name(Queue),
      IsArgument = rabbit_misc:table_lookup(amqqueue:get_arguments(Queue), <<"x-expires">>) =/= undefined,
      Advice = case IsArgument of
        true -> AdviceForQueue;
        false -> "Remove expires from its policy or operator policy until the upgrade is over, in the cluster and in both sets of files."
      end,
      [Hazard(Side, "expires", Advice, Resource, "expires with all its messages while it has no consumer")
        || Limit(<<"expires">>, Queue) =/= undefined]
      ++ [Hazard(Side, "auto_delete", AdviceForQueue, Resource, "is deleted with all its messages when its last consumer leaves")
        || amqqueue:is_auto_delete(Queue)]
    end,
    CheckOld = fun(From, {resource, Vhost, queue, Name}) ->
      [Hazard("old", "dead-letter-exchange", ByHand, From,
          "dead-letters to whichever queue the routing key of a message names, which may be missing during the move")
        || DeadLetter(<<"exchange">>, Lookup(From)) =:= <<>>, DeadLetter(<<"routing-key">>, Lookup(From)) =:= undefined]
      ++ [Hazard("old", "name", ByHand, From, "has too long a name for its temporary queue")
        || byte_size(Vhost) + byte_size(Name) > 250]
    end,
    Gone = [Old(R) || R <- Replacements, Backlog(R) =:= none orelse New(R) =/= Old(R)],
    Route = fun(Queue) -> {DeadLetter(<<"exchange">>, Queue), DeadLetter(<<"routing-key">>, Queue)} end,
    KeepsRoute = fun(Before, Queue) ->
      Route(Before) =:= Route(Queue) orelse
        lists:any(fun(R) -> Backlog(R) =/= none andalso NamesQueue(Before, Old(R)) andalso NamesQueue(Queue, New(R)) end, Replacements)
    end,
    CheckNew = fun(From, Queue) ->
      Before = Lookup(From),
      To = amqqueue:get_name(Queue),
      Keep = "Give the new queue the dead-letter route of the old one. A policy does not apply to it if a key is for another type of queue.",
      CheckLifetime("new", Queue, "Leave this out of the new definitions. After the upgrade, a policy can set expires.")
      ++ [Hazard("new", "durable", "Make the new queue durable.", To, "is not durable, so a restart would lose its messages")
        || amqqueue:is_durable(Before), not amqqueue:is_durable(Queue)]
      ++ [Hazard("new", "message-ttl", Later, To, "has a shorter TTL than the old queue, so moved messages would expire early")
        || Limit(<<"message-ttl">>, Queue) < Limit(<<"message-ttl">>, Before)]
      ++ [Hazard("new", ["dead-letter-", Key], Keep, To, ["lacks the dead-letter-", Key, " of the old queue"])
        || amqqueue:get_type(Queue) =/= rabbit_stream_queue, is_binary(DeadLetter(<<"exchange">>, Before)),
           Key <- [<<"exchange">>, <<"routing-key">>], is_binary(DeadLetter(Key, Before)), DeadLetter(Key, Queue) =:= undefined]
      ++ [Hazard("new", "dead-letter-exchange", Keep, To, "would send expired messages along another dead-letter route")
        || Limit(<<"message-ttl">>, Queue) =/= undefined, is_binary(DeadLetter(<<"exchange">>, Before)), not KeepsRoute(Before, Queue)]
      ++ [Hazard("new", "dead-letter-routing-key", "Use the name of the new queue as that key.", To,
          ["dead-letters to ", Describe(Target), ", which is deleted"])
        || is_binary(DeadLetter(<<"routing-key">>, Queue)), Target <- Gone, NamesQueue(Queue, Target)]
      ++ [Hazard("new", Key, "Consume some of the messages, or raise the limit.", To,
          io_lib:format("has a ~s of ~w, which the present messages exceed", [Key, Most]))
        || {Key, Most} <- ListExceeded(Queue, lists:usort([From, To]))]
    end,
    Check = fun(R) ->
      CheckLifetime("old", Lookup(Old(R)), ByHand)
      ++ [Problem || Backlog(R) =/= none, Problem <- CheckOld(Old(R), Backlog(R))]
      ++ [Problem || Backlog(R) =/= none, Queue <- Predict(R), Problem <- CheckNew(Old(R), Queue)]
    end,
    lists:usort([unicode:characters_to_binary([integer_to_list(Number), $\t, Problem])
      || {Number, R} <- Numbered, IsOutdated(R), Problem <- Check(R)])' "[$CHANGED_DEFINITIONS, $REMOVED_PARAMETERS]"
}

# Prints what would stop the replacement half-way. A classic queue knows its publishers only through flow control.
list_obstacles_to_replacement() {
  local file
  file=$(evaluate "${BROKERS[0]}" '
    {ok, File} = application:get_env(rabbit, enabled_plugins_file),
    [File || filelib:is_file(File), not lists:member(rabbitmq_shovel, rabbit_plugins:active())]') || return
  # rabbitmq-plugins renames a new file over the old one, which fails if that is mounted by itself.
  if [[ -n $file ]] && ! run_on_host "${BROKERS[0]}" sh -c \
    'test -w "$1" && test -w "${1%/*}" && ! grep -qF " $1 " /proc/self/mounts' sh "$file"; then
    echo "$file is read-only or mounted by itself, so add rabbitmq_shovel to it and restart ${BROKERS[0]}"
  fi
  on_queues to_backlog '
    % At the import, each temporary queue has taken the place of an old one.
    CountAdded = fun(Vhost) ->
      Imported = [rabbit_misc:r(Vhost, queue, Name)
        || #{<<"name">> := Name} = Entry <- maps:get(<<"queues">>, Further, []), maps:get(<<"vhost">>, Entry, <<"/">>) =:= Vhost],
      length([Queue || Queue <- Imported, not Exists(Queue) orelse lists:keymember(Queue, 1, Moves)])
    end,
    [io_lib:format("~s is false, which hides the publishers of classic queues, so remove that setting", [Key])
      || Key <- [mirroring_flow_control, classic_queue_flow_control], application:get_env(rabbit, Key) =:= {ok, false}]
    ++ [[Describe(New(R)), " exists with other properties, so choose another name and rehearse again"]
      || R <- Replacements, Backlog(R) =/= none, New(R) =/= Old(R), Exists(New(R)), not IsNew(New(R), R)]
    ++ [io_lib:format("vhost ~ts needs room for ~w more queues during the move, so raise its max-queues", [Vhost, CountAdded(Vhost)])
      || Vhost <- Vhosts, rabbit_vhost_limit:would_exceed_queue_limit(CountAdded(Vhost), Vhost) =/= false]' \
    "$CHANGED_DEFINITIONS"
}

# Prints what the operator must know about the pause before agreeing to it.
describe_pause() {
  on_queues to_backlog '
    [["The messages of ", Describe(From), " go on expiring while its consumers are stopped."]
      || {From, _, _} <- Moves, Limit(<<"message-ttl">>, Lookup(From)) =/= undefined]
    ++ [["No queue replaces ", Describe(From), ", so its consumers must empty it first."] || {From, none, _} <- Moves]
    ++ [["The dead letters of ", Describe(Feeder), " may reach a replaced queue by its name. It must run empty, and its clients must stop too."]
      || Feeder <- ListFeeders()]'
}
