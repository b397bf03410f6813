"""The checks of the manual's commands find each command, a false quotation, and output that is not ours."""

import pytest

from tests.support.doc_commands import find_contradicted_line, read_commands
from tests.support.installed import find_foreign_lines

PAGE = """\
```console
rmqha init shop   # exits with 2
eval "$(rmqha completion bash)"
mkdir rmqha-rendered
rmqha verify shop --plan
```

```text
deployment .../shop
  mq1  RabbitMQ
  ...
Nothing was started.
```

1. Then:

    ```
    rmqha verify shop --json | jq .verdict
    ```

An unrelated message:

```text
rmqha verify: refused
```
"""


@pytest.fixture
def commands(tmp_path):
    (tmp_path / "page.md").write_text(PAGE)
    return list(read_commands("page.md", tmp_path))


def test_commands_are_read_with_their_exit_codes_and_quotations(commands):
    calls = [command for command in commands if command.is_rmqha]

    assert [(call.line.number, call.text, call.exit_code, len(call.quotation)) for call in calls] == [
        (2, "rmqha init shop", 2, 0),
        (3, "rmqha completion bash", 0, 0),
        (5, "rmqha verify shop --plan", 0, 4),
        (18, "rmqha verify shop --json", 0, 0),
    ]


@pytest.mark.parametrize(
    ("output", "contradicted"),
    [
        ("series 4.3\ndeployment /srv/shop\n mq1 RabbitMQ\n mq2 RabbitMQ\nNothing was\n  started.\n", "None"),
        ("deployment shop\n mq1 RabbitMQ\nNothing was started.\n", "page.md:9: deployment .../shop"),
        ("deployment /srv/shop\nunquoted\n mq1 RabbitMQ\nNothing was started.\n", "page.md:10: mq1  RabbitMQ"),
        ("Nothing was started.\ndeployment /srv/shop\n mq1 RabbitMQ\n", "page.md:12: Nothing was started."),
    ],
    ids=["agrees", "changed", "interrupted", "reordered"],
)
def test_first_contradicted_line_is_named(commands, output, contradicted):
    assert str(find_contradicted_line(commands[3].quotation, output)) == contradicted


@pytest.mark.parametrize(
    "line",
    [
        "  config/__init__.py:1507: PytestAssertRewriteWarning: Module already imported so cannot be rewritten",
        "=========== test session starts ===========",
        "!!!!!!!!!!! KeyboardInterrupt !!!!!!!!!!!",
        "platform linux -- Python 3.11.2, pytest-9.2.0",
        "collected 39 items",
        "suites/general/test_healthy_stack.py .   [100%]",
        "1 passed, 38 deselected in 20.12s",
    ],
)
def test_output_of_pytest_is_distinguished_from_that_of_rmqha(line):
    own_output = "haproxy.cfg:3: warning: the timeout is short\nV4 passed: the VIP fails over\n"

    assert find_foreign_lines(own_output + line) == [line]
