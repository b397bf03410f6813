"""A check that the copy translates passes and fails as the original does under a server's own keepalived.

All checks are in one file, each tracked by an instance of its own, whose VIP shows the result.
"""

import pytest

from pytest_rmqha.backends.containers.differences.balancer_copy import SERVER_FILE, list_changes
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.formats.line_changes import apply_changes
from tests.contract.systemd_host import HAPROXY_CFG, NO_RESTART, run_systemd_host
from tests.support.inputs.balancer_copies import get_east, load_servers, with_version
from tests.support.inputs.balancer_pair import EAST

REAL, COPY = "original", "translation"
CONF = "/etc/keepalived/checks.conf"
DEBIAN_12 = with_version("2.6.12-1+deb12u1")
PROCESSES = [
    ["process haproxy"],
    ['process "haproxy"'],
    ["process haproxy", "process other"],
    ["process haprox"],
    ["process HAProxy"],
    ["process ^haproxy$"],
    ["process hapro.y"],
    ["process /usr/sbin/haproxy"],
    ["process /usr/sbin/haproxy", "full_command"],
    ["process /usr/local/sbin/haproxy", "full_command"],
    ["process haproxy", "full_command"],
    ["process haproxy -f"],
    ["process /usr/sbin/haproxy", "param_match"],
    ["process haproxy", "quorum 2"],
    ["process haproxy", "quorum 3"],
    ["process haproxy", "quorum 0"],
    ["process haproxy", "quorum_max 1"],
    ["process haproxy", "quorum_max 0"],
    ["process haproxy", "weight -20"],
    ["process haproxy", "weight 0 reverse"],
    ["process haproxy", "delay 1"],
]
SCRIPTS = [
    ['script "pidof haproxy"'],
    ['script "/usr/bin/pidof haproxy"'],
    ["script \"/bin/sh -c 'pidof haproxy'\""],
    ['script "/bin/pgrep -x haproxy"'],
]
CHECKS = [*(("track_process", lines) for lines in PROCESSES), *(("script", lines) for lines in SCRIPTS)]
CONTROL = len(CHECKS)
"""The number of an instance without a check, which takes its VIP after all others have had their time."""

# A container gets no process events, so keepalived's subscription would fail before it has looked at any process.
# If that call returns 0, it goes on to its own scan of /proc, which decides until a process starts or ends.
WITHOUT_SUBSCRIPTION = """\
import ctypes, os, struct, sys
ALLOW, RETURN_ZERO = 0x7FFF0000, 0x00050000
LENGTH_ARGUMENT, EQUALS, SUBSCRIPTION_LENGTH = 2, 4, 40
is_subscription = struct.pack("IIQQ", LENGTH_ARGUMENT, EQUALS, SUBSCRIPTION_LENGTH, 0)
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(seccomp.seccomp_init(ALLOW))
sendto = seccomp.seccomp_syscall_resolve_name(b"sendto")
assert seccomp.seccomp_rule_add_array(rules, RETURN_ZERO, sendto, 1, is_subscription) == 0
assert seccomp.seccomp_load(rules) == 0
os.execvp(sys.argv[1], sys.argv[1:])
"""


def format_vip(number):
    return f"198.18.199.{number + 10}"


def render_instance(number, interval, *lines):
    settings = ["interface eth0", f"virtual_router_id {number + 10}", "version 3", f"advert_int {interval}"]
    addresses = ["unicast_peer {", "198.18.199.1", "}", "virtual_ipaddress {", format_vip(number), "}"]
    return [f"vrrp_instance I{number} {{", *settings, *addresses, *lines, "}"]


def render_checks():
    lines = []
    for number, (kind, settings) in enumerate(CHECKS):
        tracking = "track_script" if kind == "script" else kind
        lines += [f"vrrp_{kind} check{number} {{", *settings, "}"]
        lines += render_instance(number, 0.2, f"{tracking} {{", f"check{number}", "}")
    return "\n".join([*lines, *render_instance(CONTROL, 1), ""])


def translate(folder, image):
    """Return the file as the copy of a Debian 12 server gets it."""
    balancer, files = get_east(load_servers(folder, DEBIAN_12, (EAST, "", render_checks())))
    changed = apply_changes(files, list_changes(balancer, files, (), image, open_files=None))
    text = next(file.text for file in changed if file.name == "keepalived.conf")
    return text[text.index("vrrp_script check0") :]


@pytest.fixture(scope="module")
def engine(small_run, tmp_path_factory):
    translation = translate(tmp_path_factory.mktemp("checks"), small_run.images["balancer"])
    haproxy = FileToPut("/etc/haproxy/haproxy.cfg", HAPROXY_CFG)
    copy_files = [haproxy, FileToPut(CONF, translation.encode()), FileToPut(SERVER_FILE, b"")]
    with run_systemd_host(small_run, REAL, [haproxy, NO_RESTART, FileToPut(CONF, render_checks().encode())]):
        small_run.engine.must(REAL, "systemctl", "start", "haproxy")
        small_run.member(COPY, "balancer", files=copy_files, cap_add=["NET_ADMIN"])
        try:
            await_success(small_run.engine, COPY, "curl -fs http://127.0.0.1:8405/alive")
            yield small_run.engine
        finally:
            small_run.remove(COPY)


def await_success(engine, host, command):
    await_match(
        lambda: engine.exec(host, "sh", "-c", command).code, lambda code: code == 0, what=command, within=seconds(20)
    )


def list_passing_checks(engine, host):
    """Run keepalived until it has decided, and return the checks whose instance holds its VIP."""
    wrapper = ["python3", "-c", WITHOUT_SUBSCRIPTION] if host == REAL else []
    in_background = ["sh", "-c", 'setsid "$@" >/dev/null 2>&1 &', "sh"]
    engine.must(host, *in_background, *wrapper, "keepalived", "--dont-fork", "--log-console", "-f", CONF)
    try:
        await_success(engine, host, f"ip addr | grep -F ' {format_vip(CONTROL)}/'")
        addresses = engine.exec(host, "ip", "addr").out
    finally:
        await_success(engine, host, "! pkill -x keepalived")
    return ["; ".join(lines) for number, (_, lines) in enumerate(CHECKS) if f" {format_vip(number)}/" in addresses]


@pytest.mark.slow
def test_same_checks_pass_with_and_without_haproxy(engine):
    with_haproxy = list_passing_checks(engine, REAL)
    assert list_passing_checks(engine, COPY) == with_haproxy
    assert "process haproxy" in with_haproxy
    assert "process /usr/sbin/haproxy" not in with_haproxy
    assert 'script "pidof haproxy"' not in with_haproxy

    for host in (REAL, COPY):
        await_success(engine, host, "! pkill -KILL -x haproxy")

    without_haproxy = list_passing_checks(engine, REAL)
    assert list_passing_checks(engine, COPY) == without_haproxy
    assert "process haproxy" not in without_haproxy
