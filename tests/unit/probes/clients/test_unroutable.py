"""Management API responses to an unroutable message and to a read from an undeclared queue."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.probes.clients import unroutable


def make_not_found_error() -> KeyError:
    error = KeyError("queues/s/my-new-queue/get")
    error.add_note('{"error":"Object Not Found","reason":"Not Found"}')
    return error


@pytest.mark.parametrize(
    ("answer", "refused"),
    [(make_not_found_error(), True), (ToolFailed("400 404 NOT_FOUND - no queue"), True), ([], False)],
)
def test_each_api_response_is_described(answer: Any, refused: bool) -> None:
    def ask(_method: str, path: str, _body: object, **_how: object) -> Any:
        if path.startswith("exchanges/"):
            return {"routed": False}
        if isinstance(answer, Exception):
            raise answer
        return answer

    exchanges: list[str] = []
    api = SimpleNamespace(ask=ask, put_exchange=lambda _vhost, name: exchanges.append(name))
    cluster = SimpleNamespace(vhost="s", any_answering=lambda: SimpleNamespace(api=api))

    responses = unroutable.publish_and_get(cluster)

    assert exchanges == ["my-new-exchange"]
    assert responses.published == {"routed": False}
    assert unroutable.is_not_found(responses.got) is refused
