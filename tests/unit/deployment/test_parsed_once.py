"""The questions of a plan share the parsed files of a deployment, and the matches of its rules."""

from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.haproxy import parser as haproxy
from pytest_rmqha.formats.keepalived import parser as keepalived
from pytest_rmqha.formats.rabbitmq import broker_settings
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine.stack_check import check_configuration, match_configuration
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.rules.engine.suspects import RulePass

EXAMPLE = Path(__file__).parents[3] / "examples/typical-pair"
SERIES = Series("4.3")
PREEMPTION = RULES_BY_ID["keepalived.preemption"]


@pytest.fixture
def deployment():
    """Return a deployment about which nothing has been asked, not even by its importer."""
    imported = load_deployment(EXAMPLE)
    services = {}
    for name, service in imported.services.items():
        services[name] = replace(service, files=tuple(replace(file) for file in service.files))
    return replace(imported, services=services)


def count_calls(monkeypatch, owner, name, describe):
    """Return a counter of the calls of a function, by what ``describe`` makes of their arguments."""
    calls = Counter()
    function = getattr(owner, name)

    def count(*arguments):
        calls[describe(*arguments)] += 1
        return function(*arguments)

    monkeypatch.setattr(owner, name, count)
    return calls


def ask_like_a_plan(deployment):
    for _ in range(2):
        files = Configuration.of_deployment(deployment)
        assert files.node_names
        assert not files.other_vips
        check_configuration(files, SERIES.name)
        assert match_configuration([PREEMPTION], files, SERIES)
        assert list_findings(files, SERIES)


def test_each_broker_has_its_settings_parsed_once(deployment, monkeypatch):
    reads = count_calls(monkeypatch, broker_settings, "parse_settings", lambda file: file.name)

    ask_like_a_plan(deployment)

    assert reads == {"rabbitmq.conf": len(deployment.topology.brokers)}


def test_each_keepalived_conf_is_parsed_once(deployment, monkeypatch):
    reads = count_calls(monkeypatch, keepalived._IncludeReader, "read", lambda _reader, file: file.shown_path)

    ask_like_a_plan(deployment)

    assert reads == {"gw1/keepalived.conf": 1, "gw2/keepalived.conf": 1}


def test_haproxy_cfg_is_parsed_once_for_each_balancer(deployment, monkeypatch):
    lines = count_calls(monkeypatch, haproxy, "expand_words", lambda text, _variables: text)

    ask_like_a_plan(deployment)

    assert lines["global"] == len(deployment.topology.balancers)


def test_rule_is_applied_once_for_the_defects_and_once_for_the_warnings(deployment, monkeypatch):
    applications = count_calls(monkeypatch, RulePass, "_apply", lambda rule_pass, rule: (rule_pass, rule.id))

    ask_like_a_plan(deployment)

    assert set(applications.values()) == {1}
    assert len({rule_pass for rule_pass, _ in applications}) == 2


def test_changed_rule_does_not_get_the_matches_of_its_original(deployment):
    files = Configuration.of_deployment(deployment)
    changed = replace(PREEMPTION, finder=lambda _context: ())

    assert match_configuration([PREEMPTION], files, SERIES)
    assert match_configuration([changed], files, SERIES) == []


def test_equal_series_of_another_release_gets_its_own_matches(deployment):
    files = Configuration.of_deployment(deployment)

    for release in ("4.3.0", "4.3.1"):
        match = match_configuration([PREEMPTION], files, replace(SERIES, release=release))[0]
        assert match.context.stack.series.release == release
