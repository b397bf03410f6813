"""Lists what a restart would change in a broker, although no file is waiting to be loaded: its run-time state."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import Any

from pytest_rmqha.servers.collect.survey import Survey, query_broker
from pytest_rmqha.servers.safety.affected import Affected, make_affected

RELATIVE_TOLERANCE = 0.1
"""The share by which a disk limit may differ if it is relative to the memory, which a hypervisor can resize."""

# The list of plugins omits those that they depend on. Libraries, such as cowboy, do not count as plugins.
# In a plugin's record, element 2 is the name.
_PLUGINS = """
Installed = rabbit_plugins:list(rabbit_plugins:plugins_dir()),
Plugins = [element(2, Plugin) || Plugin <- Installed, rabbit_plugins:is_strictly_plugin(Plugin)],
Listed = rabbit_plugins:read_enabled(rabbit_plugins:enabled_plugins_file()),
Enabled = rabbit_plugins:dependencies(false, Listed, Installed),
Running = rabbit_plugins:active(),
"""

# rabbitmqctl sets a limit in its monitor only, so the application's environment keeps the configured one.
# The disk monitor has no limit while it cannot read the free space.
_LIMITS = """\
ToBytes = fun(Size) ->
  case rabbit_resource_monitor_misc:parse_information_unit(Size) of
    {ok, Bytes} -> Bytes;
    _ -> null
  end
end,
ToNumber = fun
  ({absolute, Size}) -> ToBytes(Size);
  ({relative, Share}) -> Share;
  ({mem_relative, Share}) -> round(Share * vm_memory_monitor:get_total_memory());
  (Number) when is_number(Number) -> Number;
  (Size) -> ToBytes(Size)
end,
DescribeLimit = fun(Key, InForce) ->
  {ok, Configured} = application:get_env(rabbit, Key),
  #{
    name => Key,
    in_force => ToNumber(InForce),
    configured => ToNumber(Configured),
    follows_memory => is_tuple(Configured) andalso element(1, Configured) =:= mem_relative
  }
end,
MemoryLimit = DescribeLimit(vm_memory_high_watermark, vm_memory_monitor:get_vm_memory_high_watermark()),
DiskLimits = [
  DescribeLimit(disk_free_limit, rabbit_disk_monitor:get_disk_free_limit())
  || is_integer(rabbit_disk_monitor:get_disk_free())
],
"""

# A configured listener is a port, or a tuple whose second element is one.
# In a listener's record, element 3 is the protocol and element 6 is the port.
_LISTENERS = """\
ConfiguredPorts = [
  if is_tuple(Listener) -> element(2, Listener); true -> Listener end
  || Key <- [tcp_listeners, ssl_listeners], Listener <- application:get_env(rabbit, Key, [])
],
AddedPorts = [
  element(6, Listener)
  || Listener <- rabbit_networking:node_listeners(node()),
     lists:member(element(3, Listener), [amqp, 'amqp/ssl']),
     not lists:member(element(6, Listener), ConfiguredPorts)
],
"""

_RESULT = """\
#{
  enabled_plugins => [Name || Name <- Plugins, lists:member(Name, Enabled)],
  running_plugins => [Name || Name <- Plugins, lists:member(Name, Running)],
  added_ports => AddedPorts,
  traced_vhosts => application:get_env(rabbit, trace_vhosts, []),
  limits => [MemoryLimit | DiskLimits]
}
"""

RESTART_FACTS = _PLUGINS + _LIMITS + _LISTENERS + _RESULT
"""Erlang that returns the map in ``_RESULT``. A limit is in bytes, a share of the memory, or null if invalid."""


def read_restart_changes(broker: Survey) -> list[Affected]:
    """Return what the broker's next start would change. Raise ToolFailed if it does not answer."""
    facts = query_broker(broker.evaluate, RESTART_FACTS, str(broker.ssh))
    return [*_list_plugins(facts), *_list_limits(facts), *_list_listeners(facts), *_list_traces(facts)]


def _list_traces(facts: Mapping[str, Any]) -> Iterator[Affected]:
    if vhosts := facts["traced_vhosts"]:
        description = f"traces {', '.join(map(str, vhosts))}; a restart ends that, unless a file sets it"
        yield make_affected("setting", "trace_vhosts", description)


def _list_listeners(facts: Mapping[str, Any]) -> Iterator[Affected]:
    for port in facts["added_ports"]:
        yield make_affected("port", str(port), "an AMQP listener that no file sets, so a restart closes it")


def _list_plugins(facts: Mapping[str, Any]) -> Iterator[Affected]:
    enabled = set(facts["enabled_plugins"])
    running = set(facts["running_plugins"])
    for name in enabled - running:
        yield make_affected("plugin", name, "is enabled but not running, so a restart starts it")
    for name in running - enabled:
        yield make_affected("plugin", name, "is running but not enabled, so a restart ends it")


def _list_limits(facts: Mapping[str, Any]) -> Iterator[Affected]:
    for limit in facts["limits"]:
        in_force = limit["in_force"]
        configured = limit["configured"]
        if in_force is None or configured is None:  # the broker replaces an invalid value with its default
            continue
        tolerance = RELATIVE_TOLERANCE if limit["follows_memory"] else 0
        if not math.isclose(in_force, configured, rel_tol=tolerance):
            yield make_affected("setting", limit["name"], f"is {in_force}, and a restart resets it to {configured}")
