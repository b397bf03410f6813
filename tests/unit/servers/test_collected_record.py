"""Reads ``servers.yaml``."""

import pytest

from pytest_rmqha.config.deployment.collected import read_collected, require_collected
from pytest_rmqha.errors import UserInputError
from tests.support.fake_servers import RECORD


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_record_reads_as_editors_save_it(tmp_path, encoding):
    (tmp_path / "servers.yaml").write_text(f"\n{RECORD}\n", encoding=encoding, newline="\r\n")
    assert require_collected(tmp_path).hosts["mq1"].address == "198.18.70.11"


def test_users_own_file_of_that_name_is_not_a_record(tmp_path):
    (tmp_path / "servers.yaml").write_text("all: {hosts: {mq1: }}\n")
    assert read_collected(tmp_path) is None
    with pytest.raises(UserInputError, match="write one with: rmqha collect"):
        require_collected(tmp_path)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (RECORD.replace("ssh: mq1", "ssh: -oProxyCommand=x"), r"hosts\.mq1\.ssh"),
        (RECORD + "    jump: a`x`\n", r"hosts\.mq1\.jump"),
        (RECORD + "confirm: orders\n", "confirm: Extra inputs"),
        (RECORD + "ssh_config: config\n", "ssh_config"),
        (RECORD + "ssh_config: FOLDER/config\n", "a file outside the folder"),
        (RECORD + "substitutes: [&a x, *a]\n", "an alias"),
        (RECORD + "\tstore: [", "plain YAML"),
    ],
)
def test_bad_record_is_refused(tmp_path, text, message):
    (tmp_path / "servers.yaml").write_text(text.replace("FOLDER", str(tmp_path)))
    with pytest.raises(UserInputError, match=message):
        require_collected(tmp_path)
