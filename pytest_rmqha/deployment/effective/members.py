"""Reads all settings of a member. A file that its program's reader may not understand in full is read as text too."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from pytest_rmqha.deployment.effective.files import FileReader
from pytest_rmqha.deployment.effective.haproxy import read_haproxy
from pytest_rmqha.deployment.effective.keepalived import read_keepalived
from pytest_rmqha.deployment.effective.rabbitmq import is_in_conf_syntax, read_rabbitmq
from pytest_rmqha.deployment.effective.setting import Setting
from pytest_rmqha.formats.config_file import ConfigFile, JoinedFiles, MemberFiles, find_haproxy_config, get_member
from pytest_rmqha.formats.keepalived import parser as keepalived
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from pytest_rmqha.model.setting_changes import Program


def read_programs(files: Sequence[ConfigFile], member: str = "") -> list[Setting]:
    """Return the settings of RabbitMQ, HAProxy and keepalived, as far as the member has them."""
    files = get_member(files)
    return [*read_rabbitmq(files, member), *read_haproxy(files, member), *read_keepalived(files, member)]


def read_member(
    files: Sequence[ConfigFile], member: str = "", definitions: Collection[ConfigFile] = ()
) -> list[Setting]:
    """Return the settings of the programs and of all other files, apart from the content of the ``definitions``."""
    settings = read_programs(files, member)
    understood = {file.sha256 for file in (*_list_understood(get_member(files)), *definitions)}
    for file in files:
        if file.target.endswith("/"):  # a folder, which the copy supplies for a setting that names it
            continue
        reader = FileReader(file=file, name=file.target, program=Program.FILE, member=member)
        if file.sha256 not in understood:
            settings += reader.read_content()
        settings += reader.read_form()
    return settings


def _list_understood(files: MemberFiles) -> list[ConfigFile]:
    """Return the files of which ``read_programs`` sees every setting. Erlang terms and shell code can hold more."""
    broker = read_settings(files)
    doubtful = {problem.file for problem in broker.unparsed} | {line.file for line in broker.malformed}
    understood = [file for file in broker.files if is_in_conf_syntax(file) and file not in doubtful]
    if read_enabled_plugins(files):
        understood += [file for file in files if file.name == "enabled_plugins"]
    if config := find_haproxy_config(files):
        understood += config.parts if isinstance(config, JoinedFiles) else [config]
    return [*understood, *keepalived.read(files, files.host).files]
