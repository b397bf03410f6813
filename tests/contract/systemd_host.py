"""Starts one imitated server, with the real systemd and Debian's own units, to hold the copy's stand-ins against."""

import contextlib

from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.docker.engine import SERVICE
from tests.servers.imitation import SITES, build_image

HAPROXY_CFG = b"frontend alive\n  mode http\n  timeout client 5s\n  bind 127.0.0.1:8405\n  monitor-uri /alive\n"
NO_RESTART = FileToPut("/etc/systemd/system/haproxy.service.d/local.conf", b"[Service]\nRestart=no\n")
"""The one difference that is intended, and that the manual states: the copy does not restart a killed HAProxy."""
AWAIT_BOOT = "until systemctl is-system-running | grep -qE 'running|degraded'; do sleep 0.2; done 2>/dev/null"


@contextlib.contextmanager
def run_systemd_host(small_run, service, files=()):
    """Keep the server running during the block. None of its units for the stack is started."""
    engine = small_run.engine
    container = engine.client.containers.create(
        build_image(engine, SITES["standard"]),
        hostname=service,
        network=small_run.network.name,
        cgroupns="private",
        cap_add=["SYS_ADMIN", "NET_ADMIN"],
        security_opt=["apparmor=unconfined"],
        environment={"container": "docker"},
        tmpfs={"/run": "exec", "/run/lock": ""},
        labels={**engine.helper_labels, SERVICE: service},
        use_config_proxy=False,
    )
    try:
        if files:
            engine.put(service, list(files))
        container.start()
        engine.must(service, "sh", "-c", AWAIT_BOOT, within=120)
        yield
    finally:
        small_run.remove(service)
