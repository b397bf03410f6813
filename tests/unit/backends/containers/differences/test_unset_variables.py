"""A variable that the copy lacks is a gap at each step of the start, and never the user's failure."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.containers import stack as stack_module
from pytest_rmqha.backends.containers.parts import list_ignored_servers
from pytest_rmqha.backends.containers.preflight.preflight import _check_member
from pytest_rmqha.backends.containers.preflight.scripts import MARK
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.errors import GapInCopy, StackNotUp
from pytest_rmqha.model.findings.difference import format_parts
from pytest_rmqha.model.findings.finding import ERROR, select_errors
from pytest_rmqha.model.findings.problems import Symptom, blaming
from tests.support.inputs.balancer_copies import SHIPPED_IMAGE, get_east, load_project, load_servers
from tests.support.inputs.unset_variables import IN_AMQP_CHECK, IN_LOG_FORMAT, IN_MANAGEMENT_CHECK, with_backend

SETTINGS = SimpleNamespace(own_files="folder", reuse=None, version="3.13", new_config=None)


def make_stack(configuration, up=lambda: None):
    return SimpleNamespace(
        configuration=configuration,
        tested=SimpleNamespace(configuration=configuration),
        topology=configuration.topology,
        config_files=configuration.members,
        images={"balancer": SHIPPED_IMAGE},
        built_images={},
        engine=SimpleNamespace(helper_labels={}),
        imported=None,
        notes=[],
        missing_parts=[],
        keep_files=lambda: None,
        up=up,
    )


@pytest.fixture(autouse=True)
def without_engine(monkeypatch):
    monkeypatch.setattr(stack_module, "check_running_version", lambda *_: None)
    monkeypatch.setattr(stack_module, "record_missing_parts", lambda *_: None)
    monkeypatch.setattr(stack_module.kept, "attach", lambda *_: None)


def check_with_alert(configuration, line, text):
    """Return the findings of a preflight in which HAProxy refuses this line."""
    alert = f"[ALERT]    (7) : config : parsing [/etc/haproxy/haproxy.cfg:{line}] : {text}"
    output = f"{MARK} begin haproxy\n{alert}\n{MARK} end haproxy 1\n"
    balancer, files = get_east(configuration)
    container = SimpleNamespace(member=balancer, image=SHIPPED_IMAGE, run=lambda *_: (output, []))
    return _check_member(container, "balancer", files, broker_ports=())


def run_preflight(configuration, monkeypatch, findings=()):
    monkeypatch.setattr(stack_module, "preflight", lambda *_, **__: list(findings))
    return Stack.run_preflight(make_stack(configuration), SETTINGS)


def test_backend_that_lacks_a_variable_need_not_be_up(tmp_path):
    ignored = list_ignored_servers(load_servers(tmp_path, IN_MANAGEMENT_CHECK), "east")

    assert ignored == {"management/mq1", "management/mq2", "management/mq3"}


@pytest.mark.parametrize(("port", "is_ignored"), [(15692, True), (15672, False), (1883, False)])
def test_only_a_backend_that_no_promise_uses_may_be_down_for_another_reason(port, is_ignored, tmp_path):
    configuration = load_servers(tmp_path, with_backend("other", port, "mode tcp"))

    assert ("other/mq1" in list_ignored_servers(configuration, "east")) is is_ignored


def test_gap_in_the_management_backend_lets_the_run_start(tmp_path, monkeypatch):
    assert run_preflight(load_servers(tmp_path, IN_MANAGEMENT_CHECK), monkeypatch) == []


def test_gap_in_the_amqp_backend_ends_the_run_with_its_line(tmp_path, monkeypatch):
    with pytest.raises(GapInCopy) as raised:
        run_preflight(load_servers(tmp_path, IN_AMQP_CHECK), monkeypatch)

    assert [location.line for location in raised.value.locations] == [13]


@pytest.mark.parametrize("line", [24, 25])
def test_section_that_haproxy_refuses_for_want_of_a_variable_is_a_gap(line, tmp_path, monkeypatch):
    configuration = load_servers(tmp_path, IN_MANAGEMENT_CHECK)
    findings = check_with_alert(configuration, line, "expects a value")

    with pytest.raises(GapInCopy, match="does not set the variable LOGIN, and HAProxy reports: expects a value"):
        run_preflight(configuration, monkeypatch, findings)


@pytest.mark.parametrize(
    ("load", "line", "text"),
    [
        (load_servers, 11, "expects a value"),
        (load_servers, 25, "unknown keyword"),
        (load_project, 24, "expects a value"),
    ],
)
def test_any_other_refusal_is_the_users_error(load, line, text, tmp_path):
    findings = check_with_alert(load(tmp_path, IN_MANAGEMENT_CHECK), line, text)

    assert [(error.line, error.severity) for error in select_errors(findings)] == [(line, ERROR)]


@pytest.mark.parametrize("reuse", [None, "kept"])
def test_run_records_only_the_variables_on_which_a_promise_depends(reuse, tmp_path):
    stack = make_stack(load_servers(tmp_path, IN_MANAGEMENT_CHECK, IN_LOG_FORMAT))

    Stack.start(stack, SimpleNamespace(own_files="folder", reuse=reuse))

    assert [part.kind for part in stack.missing_parts] == ["variable"]
    assert format_parts(stack.missing_parts) == "the variable LOGIN (haproxy.cfg:25)"


@pytest.mark.parametrize(
    ("change", "symptoms", "expected"),
    [
        (IN_MANAGEMENT_CHECK, [Symptom.HAPROXY], GapInCopy),
        (IN_MANAGEMENT_CHECK, [Symptom.NOT_MARKED_UP, Symptom.HAPROXY], StackNotUp),
        (IN_MANAGEMENT_CHECK, [Symptom.CLUSTER_FORMATION], StackNotUp),
        (IN_LOG_FORMAT, [Symptom.HAPROXY], StackNotUp),
    ],
)
def test_failed_start_is_a_gap_only_if_the_variable_can_explain_it(change, symptoms, expected, tmp_path):
    def fail():
        with blaming(symptoms):
            raise StackNotUp("no balancer holds the VIP")

    with pytest.raises(expected, match="no balancer holds the VIP"):
        Stack.start(make_stack(load_servers(tmp_path, change), fail), SETTINGS)
