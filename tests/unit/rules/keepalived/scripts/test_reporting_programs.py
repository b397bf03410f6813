"""A program that only reports an event is known by its name, and nothing else is taken for one."""

import pytest

from pytest_rmqha.rules.keepalived.scripts.reporting_programs import list_reporting_programs
from tests.support.inputs.balancer_copies import COLLECTED, get_scripts, load_servers, with_notify_script
from tests.support.inputs.balancer_pair import EAST, with_script


def list_names(folder, *changes):
    return [program.text for program in list_reporting_programs(get_scripts(load_servers(folder, *changes)))]


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ('case $3 in\nMASTER|FAULT) zabbix_sender -o "$3" >/dev/null 2>&1 & ;;\nesac', "zabbix_sender"),
        ("SENDER=/opt/zabbix/bin/zabbix_sender", "/opt/zabbix/bin/zabbix_sender"),
        ('echo "$3" | mail -s "state of haproxy" ops@example.org', "mail"),
        ('send-event "$3"', "send-event"),
        ('sudo slack-notify "$3"', "slack-notify"),
        ('python3 /opt/ops/send_sms.py "$3"', "/opt/ops/send_sms.py"),
        ("/opt/monitoring/bin/push vrrp && systemctl start haproxy", "/opt/monitoring/bin/push"),
    ],
)
def test_notify_scripts_reporter_is_found(line, name, tmp_path):
    assert list_names(tmp_path, *with_notify_script(f"#!/bin/bash\n{line}\n")) == [name]


@pytest.mark.parametrize(
    "line",
    [
        "conntrack -F",
        "monit start haproxy",
        "send_arp eth0 198.18.5.100",
        "/opt/ops/alert-and-restart.sh",
        "/opt/ops/notify.sh",
        "/opt/ops/on-vrrp-event.sh",
        "/opt/teams/network/attach-address.sh",
        "/etc/zabbix/scripts/become_master.sh",
        "/usr/lib/nagios/plugins/check_tcp -p 5672 || systemctl restart haproxy",
        "zabbix_get -k haproxy.up || systemctl stop keepalived",
        "fence-and-page",
        "echo alert >>/var/log/mail.log",
        "echo mail@example.org",
        "$MAIL_COMMAND",
        "# zabbix_sender -k state",
    ],
)
def test_other_command_is_no_reporter(line, tmp_path):
    assert list_names(tmp_path, *with_notify_script(f"#!/bin/bash\n{line}\n")) == []


def test_reporter_is_located_in_a_script_that_another_calls(tmp_path):
    helper = ("east/etc/keepalived/tell.sh", "", "#!/bin/sh\n\nsend_nsca -H 198.18.5.9\n")
    configuration = load_servers(tmp_path, *with_notify_script("#!/bin/sh\n/etc/keepalived/tell.sh\n"), helper)

    [program] = list_reporting_programs(get_scripts(configuration))

    assert (program.text, program.file.name, program.number) == ("send_nsca", "tell.sh", 3)


def test_check_may_send_but_what_it_asks_is_no_reporter(tmp_path):
    check = with_script("#!/bin/sh\nzabbix_get -k haproxy.up || { zabbix_sender -k down; exit 1; }\n")
    notify = with_notify_script("#!/bin/sh\nzabbix_get -k haproxy.up\n")

    assert list_names(tmp_path, *check, *notify) == ["zabbix_sender"]


def test_script_in_the_folder_runs_whatever_its_name(tmp_path):
    own = ("east/etc/keepalived/alert.sh", "", "#!/bin/sh\ntrue\n")

    assert list_names(tmp_path, *with_notify_script("#!/bin/sh\n/etc/keepalived/alert.sh\n"), own) == []


@pytest.mark.parametrize(("changes", "names"), [([], ["/opt/alert.sh"]), ([COLLECTED], [])], ids=["plain", "collected"])
def test_absent_notify_command_is_a_reporter_unless_the_server_lacks_it(changes, names, tmp_path):
    command = (EAST, "nopreempt", 'nopreempt\n    notify_master "/opt/alert.sh master"')

    assert list_names(tmp_path, command, *changes) == names
