"""A plugin list without the management plugin is reported with its line."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles
from pytest_rmqha.formats.rabbitmq.plugins import require_management_plugin


def broker(text: str | None, variable: str = "") -> MemberFiles:
    place = Path("/mine/enabled_plugins")
    files = [ConfigFile(place.name, place, "/etc/rabbitmq/enabled_plugins", (text or "").encode(), 0o644)]
    return MemberFiles(files if text is not None else [], "mq1", environment={"RABBITMQ_ENABLED_PLUGINS": variable})


@pytest.mark.parametrize(
    ("text", "variable"),
    [
        ("[rabbitmq_management,rabbitmq_prometheus].\n", ""),
        ("%% ours\n[ rabbitmq_mqtt,\n  rabbitmq_shovel_management ].", ""),
        ("[rabbitmq_mqtt].", "rabbitmq_mqtt,rabbitmq_management"),
        ("[].", "ALL"),
        (None, ""),
        ("rabbitmq_management\n", ""),
        ("[rabbitmq_management", ""),
    ],
)
def test_plugin_list_with_management_or_unreadable_is_accepted(text: str | None, variable: str) -> None:
    require_management_plugin(broker(text, variable))


@pytest.mark.parametrize(
    ("text", "variable", "message"),
    [
        (
            "\n[rabbitmq_shovel, rabbitmq_prometheus].",
            "",
            r"enabled_plugins:2: got rabbitmq_prometheus, rabbitmq_shovel;",
        ),
        ("[].", "", r"enabled_plugins:1: got none; .*To do: add rabbitmq_management"),
        (
            "[rabbitmq_management].",
            "rabbitmq_mqtt",
            r"RABBITMQ_ENABLED_PLUGINS in the Compose file: got rabbitmq_mqtt;",
        ),
    ],
)
def test_plugin_list_without_management_is_reported(text: str, variable: str, message: str) -> None:
    with pytest.raises(UserInputError, match=message):
        require_management_plugin(broker(text, variable))
