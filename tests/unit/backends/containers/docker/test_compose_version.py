"""Which answers of ``docker compose version`` count as a usable plug-in."""

import pytest

from pytest_rmqha.backends.containers.docker import engine_check
from pytest_rmqha.errors import UserInputError


@pytest.fixture
def answer(monkeypatch):
    monkeypatch.setattr(engine_check, "require_client", lambda: None)
    return lambda code, output: monkeypatch.setattr(engine_check, "_run_docker", lambda *_: (code, output))


@pytest.mark.parametrize("version", ["2.26.1-4", "5.5.1", "dev"])
def test_a_plugin_is_accepted_also_without_a_version_number(answer, version):
    answer(0, version)

    assert engine_check.require_compose() == version


@pytest.mark.parametrize(("code", "output"), [(0, "1.29.2"), (1, "dev"), (0, "Usage: docker")])
def test_unusable_compose_version_is_refused(answer, code, output):
    answer(code, output)

    with pytest.raises(UserInputError):
        engine_check.require_compose()
