"""The commands for programs that systemd runs. They suit the files of servers, and a configuration folder."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.base.text.advice import quote_word
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.rollout.platforms.protocol import (
    DRAIN,
    KEEPALIVED,
    Instructions,
    MemberChange,
    get_source,
    quote_relative,
)

RESTART_BROKER = "systemctl restart rabbitmq-server"


class SystemdPlatform:
    """No command copies a file, because the tested one may have substitutes for the site's secrets."""

    working_folder = None

    def __init__(self, configuration: Configuration) -> None:
        self._configuration = configuration
        self._topology = configuration.topology

    def import_definitions(self, files: Sequence[ConfigFile]) -> Instructions:
        commands = []
        notes = []
        for file in files:
            if file is self._configuration.imported or file is self._configuration.export:
                path = quote_word(f"/tmp/{file.origin.name}")  # noqa: S108 - the user rabbitmq must reach it
                notes.append(f"First copy {self._name(file)} to {path} there, and delete it afterwards.")
            else:
                path = quote_word(file.target)
                notes.append(f"First copy {self._name(file)} to {path} on every broker.")
            commands.append(f"rabbitmqctl import_definitions {path}")
        place = self._locate(self._topology.brokers[0].service)
        return Instructions(commands=tuple(commands), place=place, notes=tuple(notes))

    def change_proxy(self, change: MemberChange) -> Instructions:
        if not change.readers:
            return self.start(change)
        commands = [f"systemctl reload {program}" for program in change.readers]
        return self._instruct(change, commands, reloads=change.readers)

    def change_broker(self, change: MemberChange) -> Instructions:
        return self._instruct(change, [*DRAIN, RESTART_BROKER])

    def start(self, change: MemberChange) -> Instructions:
        programs = {proxy.service: proxy.program for proxy in self._topology.balancers}
        if change.member not in programs:
            return self._instruct(change, [RESTART_BROKER])
        units = [programs[change.member]]
        if self._topology.vip:
            units.append(KEEPALIVED)
        return self._instruct(change, [f"systemctl restart {unit}" for unit in units])

    def _instruct(self, change: MemberChange, commands: Sequence[str], reloads: tuple[str, ...] = ()) -> Instructions:
        return Instructions(
            commands=tuple(commands),
            place=self._locate(change.member),
            notes=tuple(self._describe_files(change)),
            reloads=reloads,
            recreates=change.needs_new_container,
        )

    def _describe_files(self, change: MemberChange) -> Iterator[str]:
        for file in change.files:
            mode = ", as an executable file" if file.is_executable else ""
            yield f"First copy {self._name(file)} to {quote_word(file.target)}{mode}."
        for path in change.removed:
            yield f"First delete {quote_word(path)}."

    def _name(self, file: ConfigFile) -> str:
        folder = self._configuration.deployment.folder
        return quote_relative(get_source(file), folder, folder)

    def _locate(self, member: str) -> str:
        if self._configuration.deployment.uses_reference_files:  # the names are those of the test's topology
            return f"as root on the server that {member} stands for"
        return f"as root on {self._topology.member(member).hostname}"
