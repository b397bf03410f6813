"""Provides a restart loop for broker images that have none, such as the official ones.

The loop runs inside the container, as a service manager runs on a host. A fault that kills or stops the container ends
the loop too, so the broker stays down until it is healed. Docker's restart policy would not do: commands cannot run in
the container between attempts.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import Any

from pytest_rmqha.backends.containers.members.project import escape

OWN_ENTRYPOINT = "/usr/local/bin/start-broker"
MAX_RESTARTS = 10

# FORWARD_SIGNAL and SIGNAL_THE_BROKER each define ``stop``, which LOOP calls on SIGTERM.
FORWARD_SIGNAL = "stop() { stopping=yes; kill -TERM $child 2>/dev/null; }\n"

# A start script rarely forwards SIGTERM, so a clean stop must signal the Erlang VM itself. ``list_brokers`` takes
# /proc/PID/stat files, which begin like "512 (beam.smp) S". It prints the ids of the VMs that are not zombies (Z).
SIGNAL_THE_BROKER = """\
list_brokers() {
  for stat; do
    read -r pid name state _ <$stat &&
      [ "$name" = "(beam.smp)" ] &&
      [ $state != Z ] &&
      echo $pid
  done 2>/dev/null
}
stop() {
  brokers=$(list_brokers /proc/[0-9]*/stat)
  for pid in $brokers; do
    kill -TERM $pid
  done
  for pid in $brokers; do
    while [ -n "$(list_brokers /proc/$pid/stat)" ]; do
      sleep 0.2
    done
  done
  exit 0
}
"""

# Runs its arguments, and again 10 s after each failure, up to $limit times.
# ``checkers.audit.logs.ENDED`` recognises a failure by the message in $ended.
LOOP = """\
# Without this variable, the broker exits with 0 even after a failed boot.
export RUNNING_UNDER_SYSTEMD=true
stopping= child= restarts=0
trap stop TERM INT
while [ -z "$stopping" ]; do
  "$@" &
  child=$!
  # The signal may have arrived before the child was known.
  [ -n "$stopping" ] && kill -TERM $child

  # A signal interrupts the wait, so repeat it until the child has gone.
  wait $child
  code=$?
  while kill -0 $child 2>/dev/null; do
    wait $child
    code=$?
  done
  if [ -n "$stopping" ] || [ $code = 0 ]; then
    exit $code
  fi

  ended="start-broker: the broker ended with $code by itself"
  if [ $restarts = $limit ]; then
    echo "$ended; giving up after $restarts restarts"
    exit $code
  fi
  restarts=$((restarts + 1))

  # Sleep in the background, because a command in the foreground would delay the trap.
  sleep 10 &
  child=$!
  echo "$ended; restart $restarts of $limit in 10 s"
  [ -n "$stopping" ] || wait $child
done
exit 0
"""
STANDARD_PROGRAMS = ("docker-entrypoint.sh", "rabbitmq-server", "start-broker")


def render_script(*, restarts: bool = True, has_start_script: bool = False) -> str:
    limit = MAX_RESTARTS if restarts else 0
    stop_function = SIGNAL_THE_BROKER if has_start_script else FORWARD_SIGNAL
    return f"limit={limit}\n{stop_function}{LOOP}"


def wrap_entrypoint(service: Mapping[str, Any], image: Mapping[str, Any], script: str = render_script()) -> list[str]:
    """Return a Compose entrypoint that runs the service's original process in the loop."""
    return ["sh", "-c", escape(script), "start-broker", *_find_original_entrypoint(service, image)]


def _find_original_entrypoint(service: Mapping[str, Any], image: Mapping[str, Any]) -> list[str]:
    """Return the words that precede the service's ``command``, escaped for Compose, as ``service`` already is."""
    if service.get("entrypoint") is not None:
        return list(service["entrypoint"])
    words = list(image.get("Entrypoint") or ())
    if not service.get("command"):
        words += image.get("Cmd") or ()  # Docker drops the image's command once the entrypoint is overridden
    return [escape(word) for word in words]


def is_start_script(service: Mapping[str, Any], image: Mapping[str, Any]) -> bool:
    """Return whether the container's process is something other than the broker as its image normally starts it."""
    words = _find_original_entrypoint(service, image)
    words += service.get("command") or ()
    return any(posixpath.basename(word) not in STANDARD_PROGRAMS for word in words)
