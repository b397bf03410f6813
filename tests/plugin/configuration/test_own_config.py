"""``--rmq-config`` takes a user's folder unchanged, or refuses it before anything starts."""

from __future__ import annotations

import pytest

from tests.plugin.conftest import Session

SCENARIO = '@pytest.mark.rmq_scenario("N1")\ndef test_it(): holds()'


def test_files_referenced_by_absolute_path_are_loaded(session: Session, pytester: pytest.Pytester) -> None:
    folder = pytester.mkdir("theirs")
    (folder / "rabbitmq.conf").write_text("ssl_options.cacertfile = /etc/rabbitmq/ca.pem\n")
    (folder / "ca.pem").write_text("x")

    result = session(SCENARIO, "--rmq-config=theirs", "--rmq-plan")

    assert result.ret == pytest.ExitCode.NO_TESTS_COLLECTED or result.ret == pytest.ExitCode.OK
    result.stdout.fnmatch_lines(["rmqha: *config */theirs (option)*"])


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("ca.pem", "x", "no program reads ca.pem, so it would not be tested: *refer to it by its absolute path*"),
        ("lb1/keepalive.conf", "x", "no program reads lb1/keepalive.conf*write keepalived.conf*"),
    ],
)
def test_unused_file_ends_the_session(
    session: Session, pytester: pytest.Pytester, name: str, text: str, message: str
) -> None:
    folder = pytester.mkdir("theirs")
    (folder / "rabbitmq.conf").write_text("# ca.pem\n")
    (folder / name).parent.mkdir(exist_ok=True)
    (folder / name).write_text(text)

    result = session(SCENARIO, "--rmq-config=theirs")

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([f"ERROR: --rmq-config: got theirs; *{message}"])


@pytest.mark.slow
@pytest.mark.parametrize(("port", "runs"), [(15672, True), (15673, False)])
def test_management_scenarios_need_management_on_the_vip(
    session: Session, pytester: pytest.Pytester, port: int, runs: bool
) -> None:
    folder = pytester.mkdir("theirs")
    (folder / "haproxy.cfg").write_text(f"frontend f\n    bind *:5672,*:{port}\n")
    needs = '@pytest.mark.rmq_requires("vip_management")\n@pytest.mark.rmq_scenario("V19")\ndef test_login(): holds()\n'

    result = session(f"{SCENARIO}\n\n{needs}", "--rmq-config=theirs", "--rmq-plan", "-v")

    text = result.stdout.str()
    assert ("requires the management API behind the VIP, which no haproxy.cfg provides" in text) is not runs, text


def test_client_scenarios_need_amqp_on_the_vip(session: Session, pytester: pytest.Pytester) -> None:
    (pytester.mkdir("theirs") / "haproxy.cfg").write_text("frontend f\n    bind *:15672\n")
    needs = '@pytest.mark.rmq_requires("vip_amqp")\n@pytest.mark.rmq_scenario("V18")\ndef test_spread(): holds()\n'

    result = session(f"{SCENARIO}\n\n{needs}", "--rmq-config=theirs", "--rmq-plan", "-v")

    result.stdout.fnmatch_lines(
        [
            "AMQP is not behind the VIP: the test clients try each broker*",
            "deselected V18*: requires AMQP behind the VIP, *",
        ]
    )
