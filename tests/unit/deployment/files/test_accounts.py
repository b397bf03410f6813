"""Lists the users and groups that a balancer's files name."""

from pathlib import Path

import pytest

from pytest_rmqha.deployment.files.accounts import list_named_accounts
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles

HAPROXY = "/etc/haproxy/haproxy.cfg"
KEEPALIVED = "/etc/keepalived/keepalived.conf"


def list_accounts(texts):
    files = [ConfigFile(Path(path).name, Path(path), path, text.encode(), 0o644) for path, text in texts.items()]
    return list_named_accounts(MemberFiles(files, "lb1", environment={"OWNER": "edge"}))


@pytest.mark.parametrize(
    ("path", "text", "users", "groups"),
    [
        (HAPROXY, "global\n user lb\n group ops", ["lb"], ["ops"]),
        (HAPROXY, "global\n stats socket /run/a.sock mode 660 user nagios group mon", ["nagios"], ["mon"]),
        (HAPROXY, 'listen a\n bind /run/a.sock user "$OWNER" group "$UNSET"', ["edge"], []),
        (HAPROXY, "global\n user root\n group 99\nuserlist ops\n group admins\n user ann password x", [], []),
        (KEEPALIVED, "global_defs {\n script_user check ops\n}", ["check"], ["ops"]),
        (KEEPALIVED, "vrrp_script a {\n @lb1 user one\n @lb2 user two\n}", ["one"], []),
        (KEEPALIVED, 'vrrp_instance a {\n notify_master "/n.sh up now" hook ops\n}', ["hook"], ["ops"]),
        (KEEPALIVED, "vrrp_instance a { notify '/n.sh up now' }\nglobal_defs {\n enable_script_security\n}", [], []),
    ],
)
def test_named_users_and_groups_are_listed(path, text, users, groups):
    accounts = list_accounts({path: text})

    assert [account.name for account in accounts if not account.is_group] == users
    assert [account.name for account in accounts if account.is_group] == groups


def test_account_in_a_drop_in_has_that_file_and_line():
    [account] = list_accounts({HAPROXY: "global\n daemon", "/etc/haproxy/conf.d/a.cfg": "global\n user lb"})

    assert (account.program, account.file.name, account.line) == ("haproxy", "a.cfg", 2)
