"""What the markers of a test mean together, and the catalogue and capabilities that they name."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

import pytest

from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import BrokerSpec, Topology
from pytest_rmqha.plan.selection.capabilities import CAPABILITIES, explain_missing
from pytest_rmqha.plan.selection.tests import Marks
from pytest_rmqha.plugin.collection.collecting import get_user_scenarios
from pytest_rmqha.plugin.markers import MARKERS, read
from pytest_rmqha.scenarios import catalogue


class FakeItem:
    """A minimal pytest item, with the innermost marker first."""

    nodeid = "test_it.py::test_it"

    def __init__(self, *marks: pytest.MarkDecorator) -> None:
        self.marks = marks

    def iter_markers(self) -> Any:
        return (decorator.mark for decorator in self.marks)


def marks_of(*marks: pytest.MarkDecorator) -> Marks:
    parsed, errors = read(FakeItem(*marks))  # type: ignore[arg-type]
    assert not errors
    return parsed


def test_ids_of_several_markers_add_up_outermost_first() -> None:
    assert marks_of(pytest.mark.rmq_scenario("V11"), pytest.mark.rmq_scenario("N1", "V11")).ids == ("N1", "V11")


def test_test_without_ids_is_not_a_scenario() -> None:
    assert marks_of(pytest.mark.parametrize("x", [1])) == Marks()


def test_inner_markers_win_and_budgets_merge() -> None:
    marks = marks_of(
        pytest.mark.rmq_scenario("N1"),
        pytest.mark.rmq_slo(publishing=5),
        pytest.mark.rmq_profile("gate"),
        pytest.mark.rmq_variant("ignore"),
        pytest.mark.rmq_slo(publishing=15, delivery=20),
        pytest.mark.rmq_profile("nightly"),
        pytest.mark.rmq_variant("autoheal"),
    )
    assert (marks.budgets, marks.profile, marks.variant) == ({"publishing": 5, "delivery": 20}, "gate", "ignore")


def test_explicit_kind_resolves_ids_of_different_kinds() -> None:
    assert marks_of(pytest.mark.rmq_scenario("N5", "N15", kind="promise")).kind == "promise"
    assert marks_of(pytest.mark.rmq_scenario("V12", kind="demonstration")).kind == "demonstration"
    assert marks_of(pytest.mark.rmq_scenario("N8")).kind == "demonstration"


def test_allowed_logs_are_compiled_and_keep_their_reason() -> None:
    (allowed,) = marks_of(
        pytest.mark.rmq_scenario("N1"), pytest.mark.rmq_allows_log("rabbit.*down", reason="we kill it")
    ).allowed_logs
    assert allowed.pattern.search("rabbit@rmq1 is down")
    assert allowed.reason == "we kill it"


@pytest.mark.parametrize("name", MARKERS)
def test_each_marker_documents_its_signature(name: str) -> None:
    usage = (MARKERS[name].__doc__ or "").splitlines()[0]
    assert usage.startswith(f"{name}(")
    assert "): " in usage


def test_catalogue_is_complete() -> None:
    assert len({scenario.id for scenario in catalogue.SHIPPED}) == len(catalogue.SHIPPED)
    assert [
        scenario.id for scenario in catalogue.SHIPPED if not (scenario.title and 0 < len(scenario.situation) <= 45)
    ] == []
    assert {scenario.chapter for scenario in catalogue.CATALOGUE.values()} == set(catalogue.CHAPTERS)


def test_a_reserved_id_keeps_its_chapter_and_kind() -> None:
    scenarios = [catalogue.find(name) for name in ("N9", "N13", "L10")]
    assert [(scenario.chapter, scenario.kind) for scenario in scenarios] == [
        (1, "promise"),
        (1, "demonstration"),
        (9, "promise"),
    ]


def make_topology(*node_types: str) -> Topology:
    brokers = tuple(BrokerSpec(f"r{n}", f"r{n}", f"10.0.0.{n}", t) for n, t in enumerate(node_types))
    return Topology("three", brokers, (), None, "10.0.0.0/24", "10.0.0.1", "stack")


@pytest.mark.parametrize(
    ("needed", "series", "reason"),
    [
        (("mirrors", "three_nodes", "links", "mnesia"), "3.10", ""),
        (("mirrors",), "4.3", "requires mirrored queues (RabbitMQ 3.8 to 3.13, not 4.3)"),
        (("no_mirrors",), "3.8", "requires a series without mirrored queues (not 3.8)"),
        (("ram",), "4.3", "requires RAM nodes, which RabbitMQ 4.3 does not support"),
        (("stranded_publishers",), "3.13", ""),
        (
            ("stranded_publishers",),
            "4.0",
            "on RabbitMQ 4.0 a publisher with default settings recovers, so nothing can be demonstrated",
        ),
        (
            ("no_stranded_publishers",),
            "3.13",
            "on RabbitMQ 3.13 a publisher with default settings may hang, so only the demonstration applies",
        ),
        (("no_stranded_publishers",), "4.0", ""),
        (("safe_dead_lettering",), "3.9", "requires at-least-once dead-lettering (RabbitMQ 3.10 or later, not 3.9)"),
        (("safe_dead_lettering",), "3.10", ""),
        (("ram",), "3.10", "requires a RAM node (three has disc nodes only)"),
        (("mirrors", "mnesia", "ram"), "3.13", "requires a RAM node (three has disc nodes only)"),
        (("khepri",), "3.13", "requires Khepri (RabbitMQ 4.0 to 4.4, not 3.13)"),
        (("mnesia",), "4.3", "requires Mnesia (RabbitMQ 3.8 to 4.2, not 4.3)"),
        (("mnesia", "no_mirrors"), "4.1", ""),
        (("khepri",), "4.1", "requires --rmq-store=khepri (RabbitMQ 4.1 uses mnesia in this run)"),
        (("khepri",), "4.2", ""),
        (("khepri",), Series("4.0", "khepri"), ""),
        (("mnesia",), Series("4.0", "khepri"), "requires --rmq-store=mnesia (RabbitMQ 4.0 uses khepri in this run)"),
        (("ram",), Series("4.0", "khepri"), "requires RAM nodes, which RabbitMQ 4.0 does not support on khepri"),
        (("vip", "five_nodes"), "3.10", "requires a VIP (three has none); requires at least 5 brokers (three has 3)"),
        (("single",), "3.10", "requires exactly 1 broker (three has 3)"),
        (("majority",), "3.10", ""),
    ],
)
def test_missing_capability_is_reported(needed: tuple[str, ...], series: Series | str, reason: str) -> None:
    assert explain_missing(needed, make_topology("disc", "disc", "disc"), series) == reason


def test_two_brokers_have_no_majority_when_one_dies() -> None:
    assert (
        explain_missing(("majority",), make_topology("disc", "disc"), "3.10")
        == "requires at least 3 brokers, so that a majority remains when one fails (three has 2)"
    )


def test_every_capability_can_be_checked_on_every_topology() -> None:
    for topology in (make_topology("disc"), make_topology("disc", "ram", "ram")):
        assert all(isinstance(lack(topology, "3.10"), str) for lack in CAPABILITIES.values())


@pytest.mark.parametrize("description", [{}, {"title": "an earlier title"}])
def test_a_copy_of_a_shipped_test_has_the_record_of_the_catalogue(description: dict[str, str]) -> None:
    marks = marks_of(pytest.mark.rmq_scenario("G10", **description))

    assert marks.scenarios == (catalogue.CATALOGUE["G10"],)
    assert marks.runs_in_every_shard


def test_a_shipped_id_keeps_its_traits_and_expectation_when_a_hook_describes_it() -> None:
    config = Mock()
    described = [catalogue.Scenario(name, 11, "our title") for name in ("G11", "N1", "X1")]
    config.hook.pytest_rmqha_scenarios.return_value = [described]

    scenarios = get_user_scenarios(config)

    assert scenarios["G11"].title == "our title"
    assert catalogue.Trait.EVERY_SHARD in scenarios["G11"].traits
    assert scenarios["N1"].expects == "leader_killed"
    assert scenarios["X1"].traits == ()


@pytest.mark.parametrize(
    ("ids", "description", "problem"),
    [
        (["X1", "X2"], {"title": "t"}, "expected one id and its title"),
        (["N1"], {"runs_with": "end"}, "expected one id and its title"),
        (["X1"], {"title": "t", "chapter": "3"}, "chapter: got '3'"),
        (["X1"], {"title": "t", "runs_with": "last"}, "runs_with: got 'last'"),
        (["X1"], {"title": "t", "traits": "no_fault"}, "expected a list"),
        (["X1"], {"title": "t", "traits": ["no_faults"]}, "trait: got 'no_faults'"),
        (["X1"], {"title": "t", "expects": "luck"}, "expects: got 'luck'"),
    ],
)
def test_an_invalid_declaration_is_refused(ids: list[str], description: dict[str, Any], problem: str) -> None:
    _, (error,) = read(FakeItem(pytest.mark.rmq_scenario(*ids, **description)))  # type: ignore[arg-type]

    assert problem in error
