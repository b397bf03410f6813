"""An upgrade starts from a cluster that has the user's feature flags."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import Waypoint, plan_upgrade
from pytest_rmqha.upgrade.containers import upgrade

STATED = frozenset({"quorum_queue"})
STEPS = plan_upgrade(Series("4.2"), [Waypoint("4.3")])


@pytest.mark.parametrize(("enabled", "rebuilds"), [(STATED, []), (STATED | {"stream_queue"}, [STATED])])
def test_cluster_is_rebuilt_only_if_it_has_other_flags(monkeypatch, enabled, rebuilds):
    monkeypatch.setattr(upgrade, "require_stated_flags_exist", Mock())
    monkeypatch.setattr(upgrade, "require_flags", Mock())
    monkeypatch.setattr(upgrade, "choose_flags", lambda *_: STATED)
    monkeypatch.setattr(upgrade, "read_enabled", lambda _node: enabled)
    stack = Mock(nodes=[Mock()], initial_flags=None, upgrade_path=Mock(steps=STEPS, versions={}))
    flags_of_rebuilds = []
    stack.rebuild = lambda: flags_of_rebuilds.append(stack.initial_flags)

    control = upgrade.start_upgrade(stack, Mock(upgrade_first=True, alerts=None))

    assert flags_of_rebuilds == rebuilds
    assert stack.initial_flags is None
    assert (control.steps, control.deployed, control.precedes_gate) == (STEPS, stack.tested, True)
