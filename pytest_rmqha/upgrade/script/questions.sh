######## 5. Questions to the brokers

# read_broker BROKER sets the five RUNNING_ variables. It fails unless the broker has booted.
read_broker() {
  local answer
  answer=$(evaluate "$1" '
    Describe = fun() ->
      {ok, RabbitMQ} = application:get_key(rabbit, vsn),
      Store = case rabbit_feature_flags:is_enabled(khepri_db) of true -> khepri; false -> mnesia end,
      io_lib:format("~s ~s ~s ~s ~ts", [node(), RabbitMQ, rabbit_misc:otp_release(), Store, rabbit_nodes:cluster_name()])
    end,
    [Describe() || rabbit:is_running()]') || return
  if [[ -z $answer ]]; then
    echo "RabbitMQ is booting or paused on $1." >&2
    return 1
  fi
  read -r RUNNING_NODE RUNNING_RABBITMQ RUNNING_ERLANG RUNNING_STORE RUNNING_CLUSTER <<<"$answer"
}

is_running() {
  read_broker "$1" 2>/dev/null
}

# list_problems BROKER [EXCEPTED_BROKER] prints why no further broker may stop now.
list_problems() {
  local excepted=''
  if [[ -n ${2-} ]]; then
    excepted=${NODES[$(get_index "$2")]}
  fi
  evaluate "$1" '
    [Expected, Excepted] = [[binary_to_atom(Name, utf8) || Name <- string:lexemes(Names, " ")] || Names <- Input],
    Members = try rabbit_nodes:list_members() catch error:undef -> rabbit_mnesia:cluster_nodes(all) end,
    Ask = fun(Node, Module, Function, Arguments) -> rpc:call(Node, Module, Function, Arguments, 10000) end,
    {Up, Down} = lists:partition(fun(Node) -> Ask(Node, rabbit, is_running, []) =:= true end, Members -- Excepted),
    ListReplicas = fun(#{nodes := #{} = Nodes}) -> maps:keys(Nodes); (#{nodes := Nodes}) -> Nodes end,
    IsOnline = fun(Queue, Node) ->
      {Replica, _} = amqqueue:get_pid(Queue),
      case Ask(Node, ets, lookup, [ra_state, Replica]) of
        [State] -> lists:member(element(2, State), [leader, follower]);
        _ -> false
      end
    end,
    [io_lib:format("the members are ~w, but ~w were rehearsed", [Members, Expected])
      || lists:sort(Members) =/= lists:sort(Expected)]
    ++ [io_lib:format("~s is not running", [Node]) || Node <- Down]
    ++ [io_lib:format("~s has an alarm", [Node]) || Node <- Up, Ask(Node, rabbit_alarm, get_alarms, []) =/= []]
    ++ [io_lib:format("~s reports a partition", [Node])
      || Node <- Up, [_ | _] <- [Ask(Node, rabbit_node_monitor, partitions, [])]]
    ++ [io_lib:format("~s is in maintenance mode", [Node])
      || Node <- Up, Ask(Node, rabbit_maintenance, is_being_drained_local_read, [Node]) =/= false]
    ++ [io_lib:format("vhost ~ts is down on ~s", [Vhost, Node])
      || Node <- Up, Vhost <- rabbit_vhost:list_names(),
         Ask(Node, rabbit_vhost_sup_sup, is_vhost_alive, [Vhost]) =/= true]
    ++ [io_lib:format("~ts is not online on ~s", [rabbit_misc:rs(amqqueue:get_name(Queue)), Node])
      || Queue <- rabbit_amqqueue:list_by_type(quorum), Node <- ListReplicas(amqqueue:get_type_state(Queue)),
         lists:member(Node, Up), not IsOnline(Queue, Node)]' "[\"${NODES[*]}\", \"$excepted\"]"
}

# Prints the files and folders that hold a broker's data.
list_data_paths() {
  evaluate "$1" '
    Main = try rabbit:data_dir() catch error:undef -> rabbit_mnesia:dir() end,
    Settings = [{rabbit, feature_flags_file}, {ra, data_dir}, {ra, wal_data_dir}, {osiris, data_dir}],
    Others = [Path || {Application, Key} <- Settings, {ok, Path} <- [application:get_env(Application, Key)]],
    [Main | [Path || Path <- lists:usort(Others), filelib:is_file(Path), not lists:prefix(Main ++ "/", Path)]]'
}

# Prints the disabled stable flags. That of Khepri starts a migration, so it has a step of its own.
list_pending_flags() {
  evaluate "${BROKERS[0]}" '
    [atom_to_list(Flag) || Flag <- lists:sort(maps:keys(rabbit_feature_flags:list(all, stable))),
      Flag =/= khepri_db, not rabbit_feature_flags:is_enabled(Flag)]'
}

# list_unrehearsed_flags BROKER HAS_BEGUN. Once the upgrade has begun, the pending flags may have been enabled.
list_unrehearsed_flags() {
  evaluate "$1" '
    [HasBegun | Lists] = Input,
    [Enabled, Pending] = [[binary_to_atom(Name, utf8) || Name <- string:lexemes(Names, " ")] || Names <- Lists],
    Allowed = case HasBegun of true -> [khepri_db | Enabled ++ Pending]; false -> [khepri_db | Enabled] end,
    Stable = maps:keys(rabbit_feature_flags:list(all, stable)) -- [khepri_db | Pending],
    [io_lib:format("~s is disabled or unknown", [Flag])
      || Flag <- lists:usort(Enabled ++ Stable), not rabbit_feature_flags:is_enabled(Flag)]
    ++ [io_lib:format("~s is enabled", [Flag])
      || {Flag, #{provided_by := rabbit}} <- maps:to_list(rabbit_feature_flags:list(enabled)),
         not lists:member(Flag, Allowed)]' "[$2, \"${ENABLED_FLAGS[*]-}\", \"$PENDING_FLAGS\"]"
}

# A queue moves to the new state machine some seconds after its last member was upgraded. A flag that is enabled before
# then can lose confirmed messages (rabbitmq-server 17504). quorum_status does not show the version that is in effect.
list_outdated_machines() {
  evaluate "${BROKERS[0]}" '
    IsCurrent = fun(Queue) ->
      case ra:member_overview(amqqueue:get_pid(Queue)) of
        {ok, #{effective_machine_version := Version}, _} -> Version =:= rabbit_fifo:version();
        _ -> false
      end
    end,
    [rabbit_misc:rs(amqqueue:get_name(Queue)) || Queue <- rabbit_amqqueue:list_by_type(quorum), not IsCurrent(Queue)]'
}

# list_mirroring BROKER KNOWN prints the mirroring policies and the durable mirrored queues, except the known ones.
list_mirroring() {
  evaluate "$1" '
    Get = fun proplists:get_value/2,
    Policies = [[<<"policy">>, Get(vhost, Policy), Get(name, Policy)]
      || Policy <- rabbit_policy:list() ++ rabbit_policy:list_op(),
         maps:is_key(<<"ha-mode">>, rabbit_data_coercion:to_map(Get(definition, Policy)))],
    Queues = [[<<"queue">>, Vhost, Name]
      || Queue <- rabbit_amqqueue:list_by_type(classic), rabbit_mirror_queue_misc:is_mirrored(Queue),
         amqqueue:is_durable(Queue), not amqqueue:is_auto_delete(Queue), amqqueue:get_exclusive_owner(Queue) =:= none,
         {resource, Vhost, queue, Name} <- [amqqueue:get_name(Queue)]],
    [io_lib:format("~s ~ts in vhost ~ts is mirrored", [Kind, Name, Vhost])
      || [Kind, Vhost, Name] <- (Policies ++ Queues) -- Input]' "$2"
}

list_transient_queues() {
  evaluate "$1" '
    [rabbit_misc:rs(amqqueue:get_name(Queue))
      || Queue <- rabbit_amqqueue:list(), not amqqueue:is_durable(Queue), amqqueue:get_exclusive_owner(Queue) =:= none]'
}

# Each broker keeps its delayed messages in a Mnesia table of its own.
list_delayed_messages() {
  evaluate "${BROKERS[0]}" '
    Count = fun(Node) ->
      case lists:member(rabbitmq_delayed_message_exchange, rpc:call(Node, rabbit_plugins, active, [])) of
        true -> rpc:call(Node, mnesia, table_info, [rpc:call(Node, rabbit_delayed_message, table_name, []), size]);
        false -> 0
      end
    end,
    [io_lib:format("~s holds ~w delayed messages", [Node, Messages])
      || Name <- string:lexemes(Input, " "), Node <- [binary_to_atom(Name, utf8)], Messages <- [Count(Node)], Messages =/= 0]' \
    "\"${NODES[*]}\""
}
