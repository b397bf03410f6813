"""What the tests of the saved script share: a rehearsal, an operator who runs the script, and clients."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from pytest_rmqha.backends.containers.images.store import require_present
from pytest_rmqha.settings.image_spec import image_specs

CLIENT = Path(__file__).with_name("client.py")
INCOMPLETE = 3  # the exit code of a rehearsal without the gate
STOPPED = 1
REFUSED = 2
KILLED = -signal.SIGKILL
QUESTION = "Type yes to continue."


def wait_until(condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.5)


def rehearse(deployment, reports, *options):
    """Return the script that a rehearsal of the upgrade to 4.3 saves."""
    arguments = ["upgrade", deployment, "--to=4.3", "--scenario=R9", "--reports", reports, *options]
    assert subprocess.run([sys.executable, "-m", "pytest_rmqha.cli", *arguments]).returncode == INCOMPLETE
    (script,) = reports.glob("2*/upgrade.sh")
    return script


class Operator:
    """Runs the unchanged script with a file of settings, and types yes after ``on_question`` has seen the question."""

    def __init__(self, script, folder, cluster, settings):
        self.work = folder / "work"
        self.on_question = lambda text: None
        self._log = folder / "script.log"
        settings_file = folder / "settings.sh"
        settings_file.write_text(f"WORK_DIR={self.work}\nWAIT_SECONDS=120\n{settings}\n")
        self._command = [script, "--settings", settings_file, "--confirm", cluster]

    @property
    def output(self):
        return self._log.read_text()

    def has_done(self, name):
        return (self.work / "progress" / name).exists()

    def run(self, kill_when=lambda: False, delay=0, *, options=(), kill_with=signal.SIGKILL):
        """Return the exit code. ``delay`` seconds after ``kill_when`` holds, the script and its children are killed."""
        answered = 0
        with self._log.open("w") as log:
            process = subprocess.Popen(
                [*self._command, *options],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                bufsize=0,
                start_new_session=True,
            )
        with process:
            try:
                while process.poll() is None and not kill_when():
                    for question in self.output.split(QUESTION)[answered:-1]:
                        self.on_question(question)
                        process.stdin.write(b"yes\n")
                        answered += 1
                    time.sleep(0.1)
                time.sleep(delay)
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, kill_with)
                    process.wait()
                sys.stdout.write(f"\n{self.output}")
        return process.returncode


class Clients:
    """Publishers and consumers in containers with these labels. ``access``: addresses, user, password and vhost."""

    def __init__(self, engine, network, labels, access):
        self._containers = engine.client.containers
        self._options = {"network": network, "labels": labels, "detach": True, "use_config_proxy": False}
        self._image = require_present(image_specs("3.10", {}))["client"]
        self._access = access

    def start(self, mode, *target):
        entrypoint = ["python3", "-uc", CLIENT.read_text(), mode, *self._access, *target]
        return self._containers.run(self._image, entrypoint=entrypoint, **self._options)

    def require_no_loss(self, publisher, *consumers):
        """Require that the publisher is still served, and that each of its confirmed messages is delivered."""
        earlier = len(read_messages(publisher))
        wait_until(lambda: len(read_messages(publisher)) > earlier)
        publisher.kill()
        confirmed = read_messages(publisher)
        assert len(confirmed) > 1000
        wait_until(lambda: confirmed <= read_messages(*consumers))
        sys.stdout.write(f"all {len(confirmed)} confirmed messages were delivered\n")


def read_messages(*clients):
    messages = set()
    for client in clients:
        messages.update(client.logs(stderr=False).split())
    return messages
