"""Starts one imitated server, with the real systemd and Debian's own units, to hold the copy's stand-ins against."""

import contextlib

from pytest_rmqha.backends.containers.adapters.engine import SERVICE
from tests.servers.imitation import SITES, build_image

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
