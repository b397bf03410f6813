"""Reads the names of a broker's Prometheus metrics.

The broker renders each endpoint's page internally, so the listener's port, path, TLS and login do not matter.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.node import Node

MAIN_ENDPOINT = "/metrics"
REGISTRIES = {
    MAIN_ENDPOINT: "default",
    "/metrics/per-object": "per-object",
    "/metrics/detailed": "detailed",
    "/metrics/memory-breakdown": "memory-breakdown",
}
SUFFIXES = {"histogram": ("_bucket", "_count", "_sum"), "summary": ("", "_count", "_sum")}
"""The series that a metric of each type has. Other types have one, without a suffix."""

# The detailed endpoint renders only the families that are asked for. Most have the name of an ETS table.
# The result is JSON in base64, such as {"default": ["# TYPE rabbitmq_queues gauge", "rabbitmq_queues"]}.
READ_PAGES = """
Others = [queue_consumer_count, ra_metrics, vhost_status, exchange_bindings, exchange_names,
          stream_consumer_metrics, exchange_metrics, queue_delivery_metrics, queue_exchange_metrics],
put(prometheus_mf_filter, Others ++ [Table || Table <- ets:all(), is_atom(Table)]),
Shorten = fun(<<"# TYPE ", _/binary>> = Line) -> Line; (Line) -> hd(binary:split(Line, [<<"{">>, <<" ">>])) end,
Render = fun(Registry) ->
    Page = iolist_to_binary(prometheus_text_format:format(Registry)),
    lists:usort(lists:map(Shorten, binary:split(Page, <<10>>, [global, trim_all])))
end,
IsEnabled = lists:keymember(rabbitmq_prometheus, 1, application:which_applications()),
Pages = [{Registry, Render(Registry)} || IsEnabled, Registry <- Registries],
base64:encode(iolist_to_binary(rabbit_json:encode(maps:from_list(Pages)))).
"""


@dataclass
class Metrics:
    """The metrics of a cluster. A page declares a metric even while no object or traffic gives it a value."""

    by_endpoint: dict[str, set[str]] = field(default_factory=dict)
    """It is empty if no broker runs the plugin."""
    with_values: set[str] = field(default_factory=set)

    @property
    def names(self) -> set[str]:
        return set().union(*self.by_endpoint.values())

    def add_page(self, endpoint: str, lines: Iterable[str]) -> None:
        names = self.by_endpoint.setdefault(endpoint, set())
        for line in lines:
            match line.split():
                case ["#", "TYPE", name, metric_type]:
                    names.update(name + suffix for suffix in SUFFIXES.get(metric_type, ("",)))
                case [name] if name != "#":
                    names.add(name)
                    self.with_values.add(name)

    def list_endpoints(self, name: str) -> list[str]:
        return [endpoint for endpoint, names in self.by_endpoint.items() if name in names]


def read_metrics(nodes: Iterable[Node], endpoints: Sequence[str]) -> Metrics:
    """Return what any broker exports, because some metrics follow a queue. Raise ToolFailed if one cannot be read."""
    registries = ", ".join(f"'{REGISTRIES[endpoint]}'" for endpoint in endpoints)
    metrics = Metrics()
    for node in nodes:
        encoded = node.evaluate(f"Registries = [{registries}], {READ_PAGES}").strip().strip('<">')
        try:
            pages = json.loads(base64.b64decode(encoded))
        except ValueError as error:
            raise ToolFailed(f"{node} did not answer with the names of its metrics") from error
        if not pages:
            continue
        if not pages[REGISTRIES[MAIN_ENDPOINT]]:
            raise ToolFailed(f"{node} rendered an empty page")
        for endpoint in endpoints:
            metrics.add_page(endpoint, pages[REGISTRIES[endpoint]])
    return metrics
