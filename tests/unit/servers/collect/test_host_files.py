"""Only the stack's files leave a host. The real scripts run here, on a temporary folder that stands for its root."""

import base64
import subprocess

import pytest

from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.importers.collected_model import SshAccess
from pytest_rmqha.servers.collect import collect, host_files
from pytest_rmqha.servers.collect.programs import Program
from pytest_rmqha.servers.collect.survey import Survey
from pytest_rmqha.servers.ssh import remote_files
from tests.support.doubles.fake_servers import BROKERS, encode, make_broker
from tests.support.inputs.collected_servers import FILES

SECRET = "hunter2"
KEEPALIVED = """\
include conf.d/*.conf
vrrp_script alive {
    script "/bin/sh /etc/keepalived/alive --defaults-file=/etc/mysql/debian.cnf"
}
vrrp_track_file maintenance {
    file "/etc/keepalived/maintenance"
}
"""
INSTANCE = """\
$BIN=/usr/local/bin
vrrp_instance bus {
    interface eth0
    virtual_router_id 70
    virtual_ipaddress {
        198.18.70.100/24
    }
    notify_master "${BIN}/notify /etc/keepalived/argument.key"
}
"""
NOTIFY = """\
#!/bin/sh
. "$(dirname "$0")/library.sh"
. /etc/keepalived/variables.sh
cd /opt/database
PASSWORD=/no/such/hunter2
curl -H "$(cat "$(dirname "$0")/token")" -K /etc/keepalived/curl.conf
PGPASSFILE=~/.pgpass /opt/tools/announce
"""
HAPROXY = """\
global
    crt-base /etc/tls
    ssl-dh-param-file /etc/tls/dh.pem
listen amqp
    bind *:5671 ssl crt edge.pem
    errorfile 503 /etc/haproxy/503.http
    acl probe path /etc/app/secret
    external-check command /etc/haproxy/check
""" + "".join(f"    server {name} {address}:5672 check\n" for name, address in BROKERS.items())
OWN = {
    "/etc/hosts": FILES["/etc/hosts"],
    "/etc/keepalived/keepalived.conf": KEEPALIVED,
    "/etc/keepalived/conf.d/bus.conf": INSTANCE,
    "/etc/keepalived/alive": "true\n",
    "/etc/keepalived/maintenance": "0\n",
    "/usr/local/bin/notify": NOTIFY,
    "/usr/local/bin/library.sh": "log() { :; }\n",
    "/opt/tools/announce": "#!/bin/sh\n",
    "/etc/haproxy/haproxy.cfg": HAPROXY,
    "/etc/haproxy/503.http": "see /etc/app/unnamed\n",
    "/etc/haproxy/check": "#!/bin/sh\nmysql --defaults-file=/etc/haproxy/my.cnf\n",
    "/etc/tls/edge.pem": "certificate\n",
    "/etc/tls/edge.pem.key": "key\n",
    "/etc/tls/dh.pem": "parameters\n",
}
LISTED = (
    "/etc/app/secret",
    "/etc/haproxy/my.cnf",
    "/etc/keepalived/argument.key",
    "/etc/keepalived/curl.conf",
    "/etc/keepalived/variables.sh",
    "/etc/mysql/debian.cnf",
    "/root/.pgpass",
    "/usr/local/bin/token",
)
UNNAMED = ("/etc/keepalived/backup.cnf", "/etc/tls/other.pem", "/etc/app/unnamed", "/opt/database/my.cnf")
FOREIGN = dict.fromkeys((*LISTED, *UNNAMED), f"password={SECRET}\n") | {"/opt/database/dump": f"#!/bin/sh\n{SECRET}\n"}


class FolderConnection:
    """Runs the scripts that list and read files below ``root``.

    ``traffic`` has their arguments and the files' texts.
    """

    def __init__(self, root, files):
        self.root, self.access, self.traffic = str(root), SshAccess(ssh="edge1"), []
        for path, text in files.items():
            file = root / path[1:]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            file.chmod(0o755 if text.startswith("#!") else 0o644)

    def must(self, script, *arguments, within=None):
        return self.run("sh", "-c", script, "sh", *arguments).out

    def run(self, *command, within=None, stdin=b""):
        if command[2] not in (remote_files.READ_SCRIPT, remote_files.LIST_SCRIPT, remote_files.DETECT_SCRIPTS):
            return ExecResult(0, "0", "")
        self.traffic += command[4:]
        words = [self.root + word if word.startswith("/") else word for word in command]
        words[2] = words[2].replace("~rabbitmq", self.root)
        patterns = "".join(f"{self.root}{line}\n" for line in stdin.decode().splitlines())
        lines = subprocess.run(words, input=patterns, capture_output=True, text=True, check=True).stdout.splitlines()
        if command[2] == remote_files.READ_SCRIPT:
            lines = map(self._record_file, lines)
        return ExecResult(0, "".join(f"{line.removeprefix(self.root)}\n" for line in lines), "")

    def _record_file(self, line):
        name, mode, _, text = line.split()
        self.traffic.append(base64.b64decode(text[1:]).decode())
        return f"{encode(base64.b64decode(name).decode().removeprefix(self.root))} {mode} 900 {text}"


@pytest.fixture(scope="module")
def collected(tmp_path_factory):
    """The reading of three brokers and a balancer whose keepalived is stopped, and that balancer's connection."""
    ssh = FolderConnection(tmp_path_factory.mktemp("root"), OWN | FOREIGN)
    programs = {"haproxy": Program("haproxy.service", 1000, ())}
    edge = Survey(ssh, "edge1", addresses={"198.18.70.21": "eth0"}, programs=programs, stopped=["keepalived"])
    brokers = [make_broker(name).survey for name in BROKERS]
    for broker in brokers:
        lines = (f"{encode(path)} 644 900 +{encode(text)}\n" for path, text in FILES.items())
        broker.ssh.answers |= {"find -L": "".join(lines), "export_definitions": '{"vhosts": [{"name": "/"}]}'}
    return collect.read_servers([*brokers, edge], ""), ssh


@pytest.mark.slow
def test_only_the_files_of_the_stack_are_collected(collected):
    reading, ssh = collected
    paths = {name.removeprefix("edge1") for name in reading.files if name.startswith("edge1/")}

    assert paths == {*OWN, "/etc/hostname", "/etc/sysctl.conf", "/etc/passwd", "/etc/group"}
    assert [text for text in ssh.traffic if SECRET in text] == [NOTIFY]


def test_files_that_are_only_mentioned_are_listed(collected):
    notes = [f"edge1{path} may belong to another service, and stayed on its server." for path in LISTED]
    assert collected[0].record.substitutes == notes


def test_stopped_program_gets_a_warning(collected):
    assert collected[0].warnings == ["keepalived is configured on edge1, but not running"]


def test_foreign_files_of_an_earlier_folder_are_no_drift(collected, tmp_path):
    collect.write_folder(collected[0], tmp_path)
    earlier = {
        "etc/mysql/debian.cnf": "ssl-ca = /etc/mysql/ca.pem",
        "etc/mysql/ca.pem": "",
        "opt/database/my.cnf": "",
        "etc/app/unnamed": "",
        "etc/keepalived/conf.d/removed.conf": "",
    }
    for name, text in earlier.items():
        (tmp_path / "edge1" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "edge1" / name).write_text(text)

    drift = [*collect.list_drift(collected[0], tmp_path)]

    assert drift == ["edge1/etc/keepalived/conf.d/removed.conf: only in the folder"]


def test_brokers_settings_are_followed(tmp_path):
    broker_files = {
        "/etc/rabbitmq/rabbitmq-env.conf": "DIR=/srv/mq\nCONFIG_FILE=$DIR/main\nMNESIA_BASE=/data/mq\n",
        "/srv/mq/main.conf": "load_definitions = /srv/boot.json\nlog.file = /data/mq.log\ninclude more.conf\n",
        "/srv/mq/more.conf": "ssl_options.certfile = /etc/tls/mq.pem\n",
        "/etc/rabbitmq/conf.d/10.conf": "ssl_options.keyfile = /etc/tls/mq.key\n",
        "/etc/rabbitmq/advanced.config": '[{rabbit, [{ssl_options, [{cacertfile,\n "/etc/tls/ca.pem"}]}]}].\n',
        "/srv/boot.json": '{"note": "/etc/app/secret"}',
        **dict.fromkeys(("/etc/tls/mq.pem", "/etc/tls/mq.key", "/etc/tls/ca.pem"), "text"),
    }
    foreign = dict.fromkeys(("/etc/rabbitmq/admin.token", "/data/mq/queue", "/data/mq.log", "/etc/app/secret"), SECRET)
    broker = make_broker().survey
    broker.ssh = FolderConnection(tmp_path, broker_files | foreign)

    assert host_files.read_host_files(broker).files.keys() == {*broker_files, "/etc/hostname"}


def test_settings_from_the_command_line_become_the_standard_file(tmp_path):
    files = {"/srv/lb/main.cfg": "global", "/srv/lb/more/a.cfg": "defaults", "/srv/lb/more/token": SECRET}
    programs = {
        "haproxy": Program("haproxy.service", 1000, ("haproxy", "-f", "/srv/lb/main.cfg", "-f", "/srv/lb/more/"))
    }
    ssh = FolderConnection(tmp_path, files)

    read = host_files.read_host_files(Survey(ssh, "edge1", programs=programs))

    assert read.files["/etc/haproxy/haproxy.cfg"].content == b"global\ndefaults"
    assert SECRET not in ssh.traffic
