"""A restart loop for broker images that have none, such as the official ones.

The loop runs inside the container, as a service manager runs on a host. A fault that kills or stops the container ends the loop
too, so the broker stays down until it is healed. Docker's restart policy would not do: commands cannot run in the container
between attempts.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

OWN_ENTRYPOINT = "/usr/local/bin/start-broker"
MAX_RESTARTS = 10
FORWARD_SIGNAL = "stop() { stopping=yes; kill -TERM $child 2>/dev/null; }\n"
# A start script rarely forwards SIGTERM, so a clean stop must signal the Erlang VM itself.
SIGNAL_THE_BROKER = """\
running() { for stat; do read -r pid name state _ <$stat && [ "$name" = "(beam.smp)" ] && [ $state != Z ] && echo $pid; done 2>/dev/null; }
stop() {
  brokers=$(running /proc/[0-9]*/stat)
  for pid in $brokers; do kill -TERM $pid; done
  for pid in $brokers; do while [ -n "$(running /proc/$pid/stat)" ]; do sleep 0.2; done; done
  exit 0
}
"""
# Without RUNNING_UNDER_SYSTEMD, rabbitmq-server exits with 0 even after a failed boot. The log audit matches the messages (ENDED).
LOOP = """\
export RUNNING_UNDER_SYSTEMD=true
stopping= child= restarts=0
trap stop TERM INT
while [ -z "$stopping" ]; do
  "$@" & child=$!
  [ -n "$stopping" ] && kill -TERM $child
  wait $child; code=$?
  while kill -0 $child 2>/dev/null; do wait $child; code=$?; done
  if [ -n "$stopping" ] || [ $code = 0 ]; then exit $code; fi
  ended="start-broker: the broker ended with $code by itself"
  if [ $restarts = $limit ]; then echo "$ended; giving up after $restarts restarts"; exit $code; fi
  restarts=$((restarts + 1))
  sleep 10 & child=$!
  echo "$ended; restart $restarts of $limit in 10 s"
  [ -n "$stopping" ] || wait $child
done
exit 0
"""


def render_script(*, restarts: bool = True, has_start_script: bool = False) -> str:
    stop = SIGNAL_THE_BROKER if has_start_script else FORWARD_SIGNAL
    return f"limit={MAX_RESTARTS if restarts else 0}\n{stop}{LOOP}"


def wrap_entrypoint(service: Mapping[str, Any], image: Mapping[str, Any], script: str = render_script()) -> list[str]:
    """Return a Compose entrypoint that runs the service's original process in the loop.

    Docker appends the service's ``command``, but drops the image's ``Cmd`` once the entrypoint is overridden. The dollar signs
    in ``service`` are escaped already.
    """
    original = service.get("entrypoint")
    if original is None:
        arguments = () if service.get("command") else image.get("Cmd") or ()
        original = [word.replace("$", "$$") for word in (*(image.get("Entrypoint") or ()), *arguments)]
    return ["sh", "-c", script.replace("$", "$$"), "start-broker", *original]


def is_start_script(service: Mapping[str, Any], image: Mapping[str, Any]) -> bool:
    """Return whether the container's process is something other than the broker as its image normally starts it."""
    words = [*wrap_entrypoint(service, image)[4:], *(service.get("command") or ())]
    plain = ("docker-entrypoint.sh", "rabbitmq-server", "start-broker")
    return any(word.rpartition("/")[2] not in plain for word in words)
