"""Leaves out of the copy what a new version rejects, so that the rehearsal can go on and find the other problems."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import ImageFile
from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.model.findings.finding import Finding


def omit_lines(configuration: Configuration, errors: Collection[Finding]) -> Configuration:
    """Comment out the rejected lines of rabbitmq.conf and conf.d. All lines keep their numbers."""
    places = {(error.file, error.line) for error in errors}

    def comment_out(file: ConfigFile) -> bytes:
        if not file.target.endswith(".conf"):
            return file.content
        lines = []
        for number, line in enumerate(file.content.splitlines(keepends=True), 1):
            source, number_in_source = file.place(number)
            is_rejected = (str(source.origin), number_in_source) in places
            lines.append(b"# " + line if is_rejected else line)
        return b"".join(lines)

    return _rewrite_broker_files(configuration, comment_out)


def omit_boot_definitions(configuration: Configuration) -> Configuration:
    """Empty the definitions that the brokers load when they boot. The cluster has imported them already."""
    targets = {file.target for file in configuration.definitions}
    return _rewrite_broker_files(configuration, lambda file: b"{}" if file.target in targets else file.content)


def _rewrite_broker_files(configuration: Configuration, rewrite: Callable[[ConfigFile], bytes]) -> Configuration:
    members = dict(configuration.members)
    for broker, files in configuration.brokers.items():
        members[broker] = get_member(files).with_files(_replace_content(file, rewrite(file)) for file in files)
    return replace(configuration, members=members)


def _replace_content(file: ConfigFile, content: bytes) -> ConfigFile:
    """Return the file with this content. A changed file is always copied, even if the image has the original."""
    if content == file.content:
        return file
    if not isinstance(file, ImageFile):
        return replace(file, content=content)
    return replace(ConfigFile.copy_of(file), content=content)
