"""Holds the Erlang with which ``survey`` asks a broker about itself and its cluster. It works on every series."""

from pytest_rmqha.backends.common.accounts import ADMIN

# ToBinaries converts a list of atoms and strings to binaries, which JSON can hold.
# ListOrEmpty calls a function that returns a list, and gives an empty one if this release lacks the function.
_HELPERS = """
ToBinaries = fun(Names) ->
  [unicode:characters_to_binary(if is_atom(Name) -> atom_to_list(Name); true -> Name end) || Name <- Names]
end,
ListOrEmpty = fun(Module, Function, Arguments) ->
  try apply(Module, Function, Arguments) of
    List when is_list(List) -> List;
    _ -> []
  catch _:_ -> []
  end
end,
"""

# Connections has "USER from HOST" for each AMQP connection, or its process if it has not logged in yet.
_CONNECTIONS = """\
Connections = [
  case ListOrEmpty(rabbit_networking, connection_info, [Pid, [user, peer_host]]) of
    [{user, User}, {peer_host, Host}] when is_binary(User) ->
      [User, " from ", if is_tuple(Host) -> inet:ntoa(Host); true -> io_lib:format("~s", [Host]) end];
    _ ->
      Pid
  end
  || Pid <- rabbit_networking:local_connections()
],
"""

# A connection without a login may be a balancer's health check. It counts only if it is still open after two seconds.
_CLIENTS = """\
timer:sleep(case lists:any(fun erlang:is_pid/1, Connections) of true -> 2000; false -> 0 end),
AmqpClients = [
  if is_pid(Connection) -> "a connection that is being opened"; true -> Connection end
  || Connection <- Connections, not is_pid(Connection) orelse is_process_alive(Connection)
],
OtherClients = ListOrEmpty(rabbit_direct, list_local, [])
  ++ ListOrEmpty(rabbit_networking, local_non_amqp_connections, [])
  ++ ListOrEmpty(pg_local, get_members, [rabbit_stream_connections]),
"""

# In a listener's record, element 3 is the protocol and element 6 is the port.
_LOOKUPS = """\
ListFlags = fun(State) -> ToBinaries(maps:keys(rabbit_feature_flags:list(State, stable))) end,
ListPorts = fun(IsWanted) ->
  [element(6, Listener) || Listener <- rabbit_networking:node_listeners(node()), IsWanted(element(3, Listener))]
end,
EpmdNodes = case catch erl_epmd:names() of
  {ok, Registered} -> ToBinaries([NodeName || {NodeName, _} <- Registered]);
  _ -> null
end,
Accounts = rabbit_auth_backend_internal:list_users(),
Subtract = fun(Left, Right) when is_integer(Left), is_integer(Right) -> Left - Right; (_, _) -> null end,
"""

# The functions that list the members and the running nodes differ between releases, so two of each are tried.
_RESULT = """\
#{
  pid => list_to_integer(os:getpid()),
  erlang_nodes => EpmdNodes,
  ports => ListPorts(fun(_) -> true end),
  amqp_ports => ListPorts(fun(Protocol) -> lists:member(Protocol, [amqp, 'amqp/ssl']) end),
  cluster_ports => [
    list_to_integer(os:getenv("ERL_EPMD_PORT", "4369")),
    hd(ListPorts(fun(Protocol) -> Protocol =:= clustering end))
  ],
  identity => ToBinaries([node(), rabbit_nodes:cluster_name(), rabbit_misc:version(), rabbit_misc:otp_release()]),
  members => ToBinaries(
    lists:usort(ListOrEmpty(rabbit_nodes, list_members, []) ++ ListOrEmpty(rabbit_mnesia, cluster_nodes, [all]))
  ),
  running => ToBinaries(
    lists:usort(ListOrEmpty(rabbit_nodes, list_running, []) ++ ListOrEmpty(rabbit_nodes, all_running, []))
  ),
  alarms => length(rabbit_alarm:get_alarms()),
  memory_before_alarm => Subtract(vm_memory_monitor:get_memory_limit(), vm_memory_monitor:get_process_memory()),
  disk_before_alarm => Subtract(rabbit_disk_monitor:get_disk_free(), rabbit_disk_monitor:get_disk_free_limit()),
  partitions => ToBinaries(ListOrEmpty(rabbit_node_monitor, partitions, [])),
  files => ToBinaries(rabbit_config:config_files() ++ [application:get_env(rabbit, enabled_plugins_file, "")]),
  logs => ToBinaries(rabbit:log_locations()),
  enabled => ListFlags(enabled),
  disabled => ListFlags(disabled),
  khepri => lists:member(khepri_db, maps:keys(rabbit_feature_flags:list(enabled))),
  clients => ToBinaries(
    AmqpClients ++ ["a shovel, a federation link or a client of another protocol" || _ <- OtherClients]
  ),
  vhosts => rabbit_vhost:list_names(),
  users => [proplists:get_value(user, Account) || Account <- Accounts],
  user_tags => maps:from_list(
    [{proplists:get_value(user, Account), ToBinaries(proplists:get_value(tags, Account, []))} || Account <- Accounts]
  ),
  admin_vhosts => [
    proplists:get_value(vhost, Permission)
    || Permission <- ListOrEmpty(rabbit_auth_backend_internal, list_user_permissions, [<<"ADMIN">>])
  ]
}
""".replace("ADMIN", ADMIN)

BROKER_FACTS = _HELPERS + _CONNECTIONS + _CLIENTS + _LOOKUPS + _RESULT
"""Erlang that returns the map in ``_RESULT``. The less obvious keys have values such as these::

    identity       ["rabbit@mq1", "orders", "3.10.8", "25.2"] the node, the cluster, RabbitMQ's and Erlang's versions
    cluster_ports  [4369, 25672]                              the ports of epmd and of the distribution
    erlang_nodes   ["rabbit", "ejabberd"]                     every Erlang node on the host; null if epmd is silent
    enabled        ["quorum_queue"]                           the stable feature flags in that state
    clients        ["shop from 192.0.2.7"]                    one entry for each connection
    admin_vhosts   ["rmqha.g4"]                               those in which a run's administrator has permissions
"""
