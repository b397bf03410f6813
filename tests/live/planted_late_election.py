"""A pytest plugin that makes K7's target queue elect its leader after the source queue has done so."""

import pytest

from pytest_rmqha.stack.cluster import format_ra_name

SUSPEND = "Name = '{name}', ok = sys:suspend(Name), spawn(fun() -> timer:sleep(4000), sys:resume(Name) end), ok."


@pytest.fixture(autouse=True)
def _delay_election(monkeypatch):
    import test_8_dead_lettering as dead_lettering  # only collection puts the suites on the path

    isolated = dead_lettering.isolated

    def suspend_and_isolate(cluster, links, node):
        name = format_ra_name(cluster.vhost, dead_lettering.TARGET)
        for follower in cluster.others(node):
            assert follower.evaluate(SUSPEND.format(name=name)).strip() == "ok"
        return isolated(cluster, links, node)

    monkeypatch.setattr(dead_lettering, "isolated", suspend_and_isolate)
