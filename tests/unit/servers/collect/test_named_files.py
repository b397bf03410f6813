"""The files that a server's scripts name are collected too."""

from pathlib import Path

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.servers.collect.named_files import find_script_files


def make_file(name, text):
    return ConfigFile(name=name, origin=Path(name), target=f"/opt/{name}", content=text.encode(), mode=0o755)


def test_file_in_a_comment_is_not_collected_from_a_server():
    script = make_file("check.sh", "bash /opt/new.sh # was: bash /opt/old.sh")

    assert find_script_files(script, neighbours=[]).scripts == {"/opt/new.sh"}
