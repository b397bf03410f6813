"""A restart loop for broker images that have none, such as the official ones.

The loop runs inside the container, as a service manager runs on a host. A fault that kills or stops the container ends the loop
too, so the broker stays down until it is healed. Docker's restart policy would not do: it takes the host's address away between
attempts, and commands cannot run in the container meanwhile.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from pytest_rmqha.adapters.compose import image_variables, read_config
from pytest_rmqha.adapters.engine import ENGINE_ERRORS
from pytest_rmqha.checkers.logs import ENDED
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.parts import Parts

OWN_ENTRYPOINT = "/usr/local/bin/start-broker"
MAX_RESTARTS = 10
# Without RUNNING_UNDER_SYSTEMD, rabbitmq-server exits with 0 even after a failed boot. The log audit matches the messages (ENDED).
SCRIPT = f"""\
export RUNNING_UNDER_SYSTEMD=true
stopping= child= restarts=0
trap 'stopping=yes; kill -TERM $child 2>/dev/null' TERM INT
while [ -z "$stopping" ]; do
  "$@" & child=$!
  [ -n "$stopping" ] && kill -TERM $child
  wait $child; code=$?
  while kill -0 $child 2>/dev/null; do wait $child; code=$?; done
  if [ -n "$stopping" ] || [ $code = 0 ]; then exit $code; fi
  ended="start-broker: the broker ended with $code by itself"
  if [ $restarts = {MAX_RESTARTS} ]; then echo "$ended; giving up after $restarts restarts"; exit $code; fi
  restarts=$((restarts + 1))
  sleep 10 & child=$!
  echo "$ended; restart $restarts of {MAX_RESTARTS} in 10 s"
  [ -n "$stopping" ] || wait $child
done
exit 0
"""


def install(stack: Parts, upgraded: Mapping[str, str] | None = None) -> None:
    """Add the loop to the Compose project for containers that are created from now on.

    ``upgraded`` maps services to the image that replaces the run's broker image.
    """
    tags = {broker.service: stack.images["broker"] for broker in stack.topology.brokers} | dict(upgraded or {})
    images = {service: _inspect(stack, tag) for service, tag in tags.items()}
    images = {name: image for name, image in images.items() if OWN_ENTRYPOINT not in (image.get("Entrypoint") or ())}
    file = (stack.reports / "compose.restart.json").resolve()
    if str(file) in stack.project.files:
        stack.project.files.remove(str(file))
    if images:
        declared = read_config(stack.compose_file, image_variables(stack.images))["services"]
        services = {name: {"entrypoint": wrap_entrypoint(declared[name], image)} for name, image in images.items()}
        file.write_text(json.dumps({"services": services}, indent=2))
        stack.project.files.append(str(file))  # in place: testcontainers holds the same list


def wrap_entrypoint(service: Mapping[str, Any], image: Mapping[str, Any]) -> list[str]:
    """Return a Compose entrypoint that runs the service's original process in the loop.

    Docker appends the service's ``command``, but drops the image's ``Cmd`` once the entrypoint is overridden. ``service`` comes
    from ``docker compose config``, which has escaped its dollar signs already.
    """
    original = service.get("entrypoint")
    if original is None:
        arguments = () if service.get("command") else image.get("Cmd") or ()
        original = [word.replace("$", "$$") for word in (*(image.get("Entrypoint") or ()), *arguments)]
    return ["sh", "-c", SCRIPT.replace("$", "$$"), "start-broker", *original]


def record_restarts(stack: Parts) -> None:
    """Note failed boots on the timeline. The log audit reports only those that happen during a scenario."""
    for broker in stack.topology.brokers:
        if count := len(ENDED.findall(stack.engine.logs(broker.service))):
            stack.timeline.add("note", broker.service, f"restarted during bring-up (failed boots: {count})")


def _inspect(stack: Parts, tag: str) -> Mapping[str, Any]:
    try:
        return dict(stack.engine.client.images.get(tag).attrs["Config"])
    except ENGINE_ERRORS as error:
        raise ToolFailed(f"could not inspect image {tag}: {error}") from error
