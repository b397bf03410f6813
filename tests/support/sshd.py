"""An OpenSSH server on 127.0.0.1, with its own keys and configuration, for the tests of remote workers."""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_rmqha.base.waiting import await_match, seconds

SERVER = """\
ListenAddress 127.0.0.1:{port}
HostKey {folder}/host
AuthorizedKeysFile {folder}/user.pub
AuthenticationMethods publickey
PidFile none
StrictModes no
UsePAM no
"""
CLIENT = """\
HostName 127.0.0.1
Port {port}
IdentityFile {folder}/user
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile {folder}/known_hosts
BatchMode yes
"""


@contextlib.contextmanager
def serve(folder: Path) -> Iterator[str]:
    """Run the server from a new ``folder``. Yield the ``--tx`` value of a worker behind it, without ``//chdir=``."""
    sshd = shutil.which("sshd", path=f"{os.environ['PATH']}:/usr/sbin")
    if sshd is None:
        pytest.skip("requires the OpenSSH server (scripts/sshd.sh)")
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)  # the system's service would create it
    folder.mkdir()
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    for key in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key], check=True)
    (folder / "known_hosts").write_text(f"[127.0.0.1]:{port} {(folder / 'host.pub').read_text()}")
    for name, text in (("sshd_config", SERVER), ("ssh_config", CLIENT)):
        (folder / name).write_text(text.format(port=port, folder=folder))
    log = folder / "log"
    log.touch()
    with subprocess.Popen([sshd, "-D", "-f", folder / "sshd_config", "-E", log]) as server:
        try:
            await_match(log.read_text, lambda text: "Server listening" in text, within=seconds(30), what="sshd")
            yield f"ssh=other//ssh_config={folder}/ssh_config//python={sys.executable}"
        finally:
            server.terminate()
