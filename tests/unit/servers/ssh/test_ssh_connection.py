"""Commands through a fake ``ssh`` that runs them here, and on this machine directly."""

import base64
import contextlib
import shutil

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.importers.collected_model import SshAccess
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from pytest_rmqha.servers.ssh.ssh import SshConnection
from tests.support.doubles.fake_servers import install_program

RUN_HERE = 'for last; do :; done; SSH_CONNECTION="198.18.0.2 1 198.18.0.1 2222" exec sh -c "exec $last"'


@pytest.fixture
def remote(monkeypatch, tmp_path):
    install_program(monkeypatch, tmp_path, "ssh", RUN_HERE)
    access = SshAccess(ssh="198.18.0.1", user="ops", port=2200, identity="/keys/a b", jump="198.18.0.2")
    with contextlib.closing(SshConnection(access, "/my/config", as_root=False)) as connection:
        yield connection


@pytest.fixture
def local():
    with contextlib.closing(SshConnection(None, as_root=False)) as connection:
        yield connection


def list_calls(folder):
    return (folder / "calls").read_text().splitlines()


def test_every_call_is_strict_and_only_the_master_connects(remote, tmp_path):
    assert [remote.must("echo $1", word) for word in "ab"] == ["a\n", "b\n"]

    master, shell = list_calls(tmp_path)
    for option in ("BatchMode=yes", "StrictHostKeyChecking=yes", "UpdateHostKeys=no", "ForwardAgent=no"):
        assert f" -o{option} " in master and f" -o{option} " in shell
    assert master.startswith("-F /my/config ")
    assert "-oControlMaster=yes -l ops -p 2200 -i /keys/a b -J 198.18.0.2 -- 198.18.0.1 " in master
    assert "-oControlMaster=no -oProxyCommand=false -- 198.18.0.1 " in shell
    assert master.endswith(" sh") and shell.endswith(" sh")  # any login shell can run this
    assert (remote.peer_address, remote.port) == ("198.18.0.2", 2222)


@pytest.mark.parametrize("text", ["$(echo x)", "`echo x`", "a'; echo x; '", 'a" b\\', "two\nlines", "-n", "* 队列", ""])
def test_arguments_are_not_interpreted_by_the_shell(remote, text):
    assert remote.must('printf %s "$1"', text) == text
    assert remote.run("cat", stdin=text.encode()).out == text


def test_secret_input_is_in_no_argument_of_ssh(remote, tmp_path):
    assert remote.run("cat", stdin=b"hunter2").out == "hunter2"
    assert "hunter2" not in str(list_calls(tmp_path))


def test_exit_code_and_both_streams_are_returned(local):
    result = local.run("sh", "-c", "cat; printf out; printf err >&2; exit 3")
    assert (result.code, result.out, result.err) == (3, "out", "err")
    with pytest.raises(ToolFailed, match="on this machine exited with code 1"):
        local.must("false")


def test_command_that_takes_too_long_is_killed(local):
    with pytest.raises(ToolFailed, match=r"sleep 30 on this machine did not finish within 0\.2 s"):
        local.run("sleep", "30", within=0.2)
    assert local.must("echo next") == "next\n"


def test_refusal_is_quoted(remote, monkeypatch, tmp_path):
    install_program(monkeypatch, tmp_path, "ssh", "echo Host key verification failed. >&2; exit 255")
    with pytest.raises(Unreachable, match=r"198\.18\.0\.1: Host key verification failed"):
        remote.run("true")


def test_connection_lost_during_a_command_gives_no_result(remote):
    remote.must("true")
    with pytest.raises(Unreachable, match="the connection ended"):
        remote.must('kill -9 "$1"', str(remote._shells._idle[0].pid))


def test_dead_master_is_replaced(remote, tmp_path):
    remote.must("true")
    for process in (remote._masters[0].process, *remote._shells._idle):
        process.kill()
        process.wait()

    assert remote.must("echo back") == "back\n"
    assert sum("ControlMaster=yes" in call for call in list_calls(tmp_path)) == 2


def test_missing_client_is_named(remote, monkeypatch):
    monkeypatch.setenv("PATH", "/nonexistent")
    with pytest.raises(Unreachable, match="install the OpenSSH client"):
        remote.run("true")


@pytest.mark.parametrize("noise", [r"Welcome 7\n", "no newline 7", r"\377\000rmqha 0 ready\n"])
def test_output_of_the_login_is_discarded(remote, monkeypatch, tmp_path, noise):
    install_program(monkeypatch, tmp_path, "ssh", f"printf '{noise}'; printf '{noise}' >&2; {RUN_HERE}")

    result = remote.run("sh", "-c", "printf out; printf err >&2")
    streams = remote.start("printf first; printf second >&2; cat").communicate(b"\x00\xff\n", timeout=10)

    assert (result.out, result.err, remote.port) == ("out", "err", 2222)
    assert streams == (b"first\x00\xff\n", b"second")


def test_lecture_of_sudo_is_discarded_and_its_refusal_is_quoted(monkeypatch, tmp_path):
    install_program(monkeypatch, tmp_path, "id", "echo 1000")
    install_program(monkeypatch, tmp_path, "sudo", "printf lecture; printf lecture >&2; exec sh")
    with contextlib.closing(SshConnection(None)) as connection:
        result = connection.run("echo", "out")
    assert (result.out, result.err) == ("out\n", "")

    install_program(monkeypatch, tmp_path, "sudo", "echo sudo: a password is required >&2; exit 1")
    with pytest.raises(Unreachable, match="this machine: sudo: a password is required"):
        SshConnection(None).run("true")


def read_locale(connection):
    variables = dict(line.partition("=")[::2] for line in connection.run("env").out.splitlines())
    return {name: value for name, value in variables.items() if name.startswith(("LANG", "LC_", "ERL_AFLAGS"))}


@pytest.mark.parametrize(
    ("charmap", "installed", "expected"),
    [
        ("UTF-8", "C.utf8", {"LC_ALL": "C.UTF-8"}),
        ("ASCII", "C de_DE de_DE.utf8", {"LC_CTYPE": "de_DE.utf8", "ERL_AFLAGS": "+fnu"}),
        ("ASCII", "C POSIX", {"LC_CTYPE": "", "ERL_AFLAGS": "+fnu"}),
    ],
)
def test_locale_of_the_host_is_replaced(local, monkeypatch, tmp_path, charmap, installed, expected):
    for name in ("LANG", "LANGUAGE", "LC_ALL", "LC_MESSAGES", "LC_NUMERIC"):
        monkeypatch.setenv(name, "de_DE")
    install_program(monkeypatch, tmp_path, "locale", f'[ "$1" = -a ] && printf "%s\\n" {installed} || echo {charmap}')

    assert read_locale(local) == {"LANG": "C", **expected}


def test_input_is_in_no_argument_and_no_error(local, monkeypatch, tmp_path):
    for name in ("base64", "timeout", "printf", "echo", "env"):
        install_program(monkeypatch, tmp_path, name, f'exec {shutil.which(name)} "$@"')

    with pytest.raises(ToolFailed) as caught:
        local.run("sleep", "30", within=0.05, stdin=b"hunter2")

    visible = f"{list_calls(tmp_path)} {caught.value}"
    assert "hunter2" not in visible
    assert base64.b64encode(b"hunter2").decode() not in visible


@pytest.mark.parametrize(("given", "used"), [("", "/of/the/host"), ("/given", "/given")])
def test_given_configuration_replaces_that_of_the_host(monkeypatch, tmp_path, given, used):
    install_program(monkeypatch, tmp_path, "ssh", RUN_HERE)
    with contextlib.closing(
        SshConnection(SshAccess(ssh="mq1", ssh_config="/of/the/host"), given, as_root=False)
    ) as remote:
        remote.must("true")
    assert [call.split()[:2] for call in list_calls(tmp_path)] == [["-F", used]] * 2
