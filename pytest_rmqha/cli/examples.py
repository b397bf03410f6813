"""The examples in the help of each command. A test parses every one of them."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha import features
from pytest_rmqha.base.text.text_layout import format_table

EXAMPLES: dict[str, Mapping[str, str]] = {
    "": {
        "rmqha verify my-stack --plan": "show what would be tested",
        "rmqha verify my-stack": "test a copy of the deployment, and write the report",
        "rmqha fix my-stack": "write a tested patch for what fails",
    },
    "verify": {
        "rmqha verify my-stack --plan": "show what would be tested",
        "rmqha verify my-stack": "test a copy of the deployment",
        "rmqha verify my-stack --scenario G4,V1": "run only these scenarios",
        "rmqha verify --version 4.3": "test the reference stack on 4.3",
    },
    "init": {"rmqha init my-stack": "write my-stack/rmqha.yaml"},
    "doctor": {"rmqha doctor": "check the engine, the memory and the disk"},
    "images": {
        "rmqha images list": "show the images of the default release series",
        "rmqha images build --deployment my-stack": "pull or build those that a deployment needs",
    },
    "config": {
        "rmqha config check my-stack": "check each file with its own program",
        "rmqha config export my-folder": "write the reference configuration, to start from",
    },
    "run": {"rmqha run --version 4.3 -- tests/": "run your own tests on RabbitMQ 4.3"},
    "up": {"rmqha up my-stack": "start a copy of the deployment"},
    "down": {"rmqha down RUN": "remove the stack that rmqha up has named RUN"},
    "report": {
        "rmqha report verdict RUN --lang zh": "render the report of a run in Chinese",
        "rmqha report compare BEFORE NOW": "show what has changed between two runs",
    },
    "clean": {
        "rmqha clean": "remove what dead runs have left",
        "rmqha clean --all": "also remove running and kept stacks",
    },
    "completion": {"rmqha completion bash": "print the script for Bash"},
    **{command.name: command.examples for command in features.list_commands() if command.examples},
}


def add_examples(description: str, command: str) -> str:
    """Return the description, followed by the examples of the command, or of ``rmqha`` itself for ""."""
    rows = format_table(list(EXAMPLES[command].items()))
    return "\n".join([description, "", "examples:", *(f"  {row}" for row in rows)])
