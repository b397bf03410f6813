"""Feature flags: which are pending, with which the copy starts, and when one counts as enabled."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.errors import InvariantNotUpheld, UnsupportedSetting
from pytest_rmqha.faults.upgrade import changed_for_good
from pytest_rmqha.stack.features import list_pending, read_deprecated_in_use, read_flags
from pytest_rmqha.upgrade.containers.initial_flags import choose_flags, require_flags, require_stated_flags_exist
from tests.support.doubles.fakes import Answer


def make_broker(experimental=(), **states):
    flags = [
        {"name": name, "state": state, "stability": "experimental" if name in experimental else "stable"}
        for name, state in states.items()
    ]
    return Mock(version="3.13.7", api=Mock(get=lambda *_: flags), try_run=lambda *_: Answer())


def test_pending_flags_exclude_khepri_and_experiments():
    broker = make_broker(
        ["trial"], trial="disabled", khepri_db="disabled", old="enabled", new="disabled", slow="state_changing"
    )

    assert list_pending(read_flags(broker)) == ["new", "slow"]


@pytest.mark.parametrize(
    ("answer", "features"),
    [("unsupported\n", None), ("[]\n", []), ("[ram_node_type,\n global_qos]\n", ["global_qos", "ram_node_type"])],
)
def test_unknown_use_of_deprecated_features_differs_from_no_use(answer, features):
    assert read_deprecated_in_use(Mock(evaluate=lambda _: answer)) == features


def test_stated_flags_amend_those_of_a_new_broker():
    broker = make_broker(quorum_queue="enabled", stream_filtering="enabled", khepri_db="disabled")
    stated = {"stream_filtering": False, "khepri_db": True, "of_an_absent_plugin": True}

    assert choose_flags(broker, stated) == {"quorum_queue", "khepri_db"}


def test_misspelt_flag_cannot_be_disabled():
    with pytest.raises(UnsupportedSetting, match=r"no feature flag stream_filterng .*stream_filtering"):
        choose_flags(make_broker(stream_filtering="enabled"), {"stream_filterng": False})


def test_flag_of_a_plugin_must_be_known_to_the_broker(tmp_path):
    (tmp_path / "rmqha.yaml").write_text("feature_flags: {of_my_plugin: true}")
    deployment = Mock(folder=tmp_path, feature_flags={"of_my_plugin": True})

    require_stated_flags_exist(make_broker(of_my_plugin="enabled"), deployment)
    with pytest.raises(UnsupportedSetting, match=r"rmqha\.yaml:1: got of_my_plugin"):
        require_stated_flags_exist(make_broker(quorum_queue="enabled"), deployment)


def test_copy_must_start_with_exactly_the_chosen_flags():
    broker = make_broker(quorum_queue="enabled", khepri_db="disabled")

    require_flags(broker, frozenset({"quorum_queue"}))
    with pytest.raises(UnsupportedSetting, match=r"state of khepri_db.*quorum_queue"):
        require_flags(broker, frozenset({"khepri_db"}))


@pytest.mark.parametrize("is_changed", [True, False])
def test_irreversible_change_is_in_effect_only_when_its_probe_says_so(is_changed):
    fault = changed_for_good("khepri_db enabled", Mock(), lambda: is_changed)

    fault.inject()

    assert fault.in_effect() is is_changed


def test_refused_change_is_a_failure_of_the_stack_with_its_reason():
    fault = changed_for_good("khepri_db enabled", Mock(side_effect=InvariantNotUpheld("unsupported")), lambda: False)

    fault.inject()

    assert fault.in_effect()
    with pytest.raises(InvariantNotUpheld, match="unsupported"):
        fault.heal()
