"""Reads ``servers.yaml``."""

import pytest
import yaml

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.collected import read_collected, require_collected
from tests.support.doubles.fake_servers import RECORD

EARLIER_RECORD = r"""# Written by rmqha collect: how to reach each host, and what ran there. Keep this line.
cluster: 'rabbit@mq1.example.test  (two  spaces) '
ssh_config: /etc/ssh/lab config
hosts:
  mq1.example.test:
    ssh: ops@mq1.example.test
    user: '1000'
    port: 2200
    identity: ~/keys/a  b
    jump: gate:22,[::1]
    address: 198.18.70.11
    system: " Debian GNU/Linux\_12\t(bookworm)"
    versions:
      rabbitmq: '3.10'
      erlang: '25'
      haproxy: ''
  '010':
    ssh: 'no'
    address: 198.18.70.12
    system: 'null'
store: mnesia
feature_flags:
  quorum_queue: true
  khepri_db: false
substitutes:
- The certificates in mq1/etc/rabbitmq/tls/server  copy.pem are issued again for that
  key, with their own names and dates.
- ''
"""
"""As the first version of ``rmqha collect`` wrote it. Do not update it."""
BARE_RECORD = RECORD.partition("\n")[2]
INVENTORY = "cluster:\n  hosts:\n    mq1:\n      ssh: mq1\n      address: 198.18.70.11\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_record_reads_as_editors_save_it(tmp_path, encoding):
    (tmp_path / "servers.yaml").write_text(f"\n{RECORD}\n", encoding=encoding, newline="\r\n")
    assert require_collected(tmp_path).hosts["mq1"].address == "198.18.70.11"


@pytest.mark.parametrize(
    "text",
    ["", "- mq1\n", INVENTORY, f"# For rmqha collect --inventory\n{INVENTORY}", INVENTORY + "{{", INVENTORY * 2000],
    ids=["empty", "list", "inventory", "mentions the command", "broken", "large"],
)
def test_users_own_file_of_that_name_is_not_a_record(tmp_path, text):
    (tmp_path / "servers.yaml").write_text(text)
    assert read_collected(tmp_path) is None
    with pytest.raises(UserInputError, match="write one with: rmqha collect"):
        require_collected(tmp_path)


def test_record_of_the_first_version_reads_unchanged(tmp_path):
    (tmp_path / "servers.yaml").write_text(EARLIER_RECORD)
    assert require_collected(tmp_path).model_dump(exclude_defaults=True) == yaml.safe_load(EARLIER_RECORD)


@pytest.mark.parametrize("value", ["3.10", "010", "2024-13-45", "no", "1:30"])
def test_value_keeps_its_text_in_a_record_without_its_comment(tmp_path, value):
    (tmp_path / "servers.yaml").write_text(f"{BARE_RECORD}    port:\n    versions:\n      rabbitmq: {value}\n")
    assert require_collected(tmp_path).hosts["mq1"].versions == {"rabbitmq": value}


def test_keys_and_choices_may_have_any_case(tmp_path):
    (tmp_path / "servers.yaml").write_text(f"{RECORD}Store: MNESIA\n")
    assert require_collected(tmp_path).store == "mnesia"


BAD_RECORDS = {
    r":5: hosts\.mq1\.ssh: got other text; expected a name without": RECORD.replace(
        "ssh: mq1", "ssh: -oProxyCommand=x"
    ),
    r":7: hosts\.mq1\.jump": RECORD + "    jump: a`x`\n",
    r":7: hosts\.mq1\.port: got '2024-13-45'; expected a valid integer\.": RECORD + "    port: 2024-13-45\n",
    r":7: hosts\.mq1\.options\.ProxyCommand": RECORD + "    options: {ProxyCommand: x}\n",
    r":7: entry of hosts\.mq1\.known_hosts: .*without quotes or variables": RECORD + "    known_hosts: ['/${PWD}/x']\n",
    r":7: hosts\.mq2: got no address": RECORD + "  mq2: {ssh: mq2}\n",
    r":7: hosts\.mq2: got no ssh, no address": RECORD + "  mq2:\n",
    ":7: key: got mq1 twice": RECORD + "  mq1: {ssh: mq2, address: 198.18.70.12}\n",
    ":6: key: got ssh twice": BARE_RECORD + "    ssh: mq2\n",
    ":7: key: got 'confirm'": RECORD + "confirm: orders\n",
    ":7: ssh_config: got 'config'; expected an absolute path": RECORD + "ssh_config: config\n",
    ":7: ssh_config.*a file outside the folder": RECORD + "ssh_config: FOLDER/config\n",
    r":7: hosts\.mq1\.ssh_config.*a file outside the folder": RECORD + "    ssh_config: FOLDER/config\n",
    r":7: hosts\.mq1\.known_hosts.*a file outside the folder": RECORD + "    known_hosts: [FOLDER/keys]\n",
    ":7: size: got more than 200000 values": RECORD + "substitutes: &a [x, *a]\n",
    ":6: indentation: got a tab": BARE_RECORD + "\tstore: [",
    ":7: YAML: got very deep nesting": RECORD + "members: " + "[" * 45_000 + "]" * 45_000,
    "at most 100000 bytes": RECORD + "#" * 100_000,
}


@pytest.mark.parametrize("message", BAD_RECORDS)
def test_bad_record_is_refused_with_its_line(tmp_path, message):
    (tmp_path / "servers.yaml").write_text(BAD_RECORDS[message].replace("FOLDER", str(tmp_path)))
    with pytest.raises(UserInputError, match=message):
        require_collected(tmp_path)
