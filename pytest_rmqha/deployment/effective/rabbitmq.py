"""Reads a broker's settings and plugins, whichever of its files sets them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.deployment.effective.setting import Quote, Scope, Setting
from pytest_rmqha.deployment.files.opaque import find_in_setting
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles, SourceLine, find_file
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from pytest_rmqha.model.setting_changes import Program

PLUGINS = Scope("plugins")


@derived_once
def read_rabbitmq(files: MemberFiles, member: str) -> Sequence[Setting]:
    settings = [
        Setting(
            member=member,
            program=Program.RABBITMQ,
            key=key,
            value=setting.value,
            line=SourceLine(setting.file, setting.line, f"{key} = {setting.value}"),
            quote=Quote(setting.value, find_in_setting, f"{key} = "),
        )
        for key, setting in read_settings(files).values.items()
    ]
    return (*settings, *_read_plugins(files, member))


def _read_plugins(files: MemberFiles, member: str) -> Iterator[Setting]:
    plugins, _where = read_enabled_plugins(files) or (set(), "")
    file = find_file(files, "enabled_plugins")
    for plugin in sorted(plugins):
        yield Setting(
            member=member,
            program=Program.RABBITMQ,
            scope=PLUGINS,
            key=plugin,
            value="enabled",
            line=SourceLine(file, 0, "") if file else None,
            quote=Quote("enabled"),
        )


def is_in_conf_syntax(file: ConfigFile) -> bool:
    return file.name.endswith(".conf") and "env.conf" not in file.name
