"""Commands through a real sshd on 127.0.0.1 that allows few sessions and prints at each login."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.importers.collected_model import SshAccess
from pytest_rmqha.servers.load_host import LoadHost
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from pytest_rmqha.servers.ssh.ssh import SshConnection
from tests.support import sshd

SETTINGS = """\
MaxSessions {limit}
SetEnv HOME={{folder}}
ForceCommand printf hello; printf hello >&2; eval "$SSH_ORIGINAL_COMMAND"
"""


@pytest.fixture
def connect(monkeypatch, tmp_path):
    with contextlib.ExitStack() as closing:

        def serve(max_sessions):
            monkeypatch.setattr(sshd, "SERVER", sshd.SERVER + SETTINGS.format(limit=max_sessions))
            monkeypatch.setattr(sshd, "CLIENT", sshd.CLIENT + "KexAlgorithms curve25519-sha256\n")  # the quickest
            closing.enter_context(sshd.serve(tmp_path / "sshd"))
            connection = SshConnection(SshAccess(ssh="mq1"), str(tmp_path / "sshd/ssh_config"), as_root=False)
            return closing.enter_context(contextlib.closing(connection))

        yield serve


def run_in_parallel(connection, record):
    """Run eight commands that each note their number in a file, and require that each ran once."""
    numbers = [str(number) for number in range(8)]
    script = 'echo "$1" >>"$2"; sleep 0.05; printf %s "$1"'
    with ThreadPoolExecutor(len(numbers)) as pool:
        outputs = list(pool.map(lambda number: connection.must(script, number, str(record)), numbers))
    assert outputs == numbers
    assert sorted(record.read_text().split()) == numbers


@pytest.mark.slow
@pytest.mark.parametrize("max_sessions", [2, 4])
def test_commands_run_once_beside_long_sessions_and_a_slow_command(connect, tmp_path, max_sessions):
    connection = connect(max_sessions)
    streams = [connection.start("cat") for _ in range(max_sessions - 1)]
    started, release = tmp_path / "begun", tmp_path / "release"
    script = ': >"$1"; until [ -e "$2" ]; do sleep 0.05; done'

    with ThreadPoolExecutor(1) as pool:
        slow = pool.submit(connection.must, script, str(started), str(release), within=20)
        await_match(started.exists, bool, within=seconds(10), what="the slow command")
        run_in_parallel(connection, tmp_path / "record")
        release.touch()
        slow.result()

    for stream in streams:
        assert stream.communicate(b"\x00\xff", timeout=10) == (b"\x00\xff", b"")
    assert connection.peer_address == "127.0.0.1"


@pytest.mark.slow
def test_commands_wait_their_turn_if_no_further_login_is_accepted(connect, tmp_path):
    connection = connect(2)
    connection.start("true").communicate(timeout=10)
    (tmp_path / "sshd/user.pub").write_text("")

    run_in_parallel(connection, tmp_path / "record")


def test_load_client_gets_its_folder_despite_the_greeting(connect):
    host = LoadHost(connect(2))
    try:
        host.install()
        assert host.run("ls", "/run/rmqha").out == "client.zip\n"
    finally:
        host.remove()


def test_limit_of_one_session_is_named(connect):
    with pytest.raises(Unreachable, match="set MaxSessions to 2 or more"):
        connect(1).run("true")
