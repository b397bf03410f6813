"""The first advice for each input in ``refused_inputs.yaml`` leads to the right plan in one step, or as stated."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from pytest_rmqha.base.text.advice import Untestable
from pytest_rmqha.errors import UserInputError
from tests.support.advice import User, write_files

CASES = yaml.safe_load(Path(__file__).with_name("refused_inputs.yaml").read_text(encoding="utf-8"))["cases"]


def start(case, tmp_path, monkeypatch):
    folder = tmp_path / "project"
    write_files(folder, case["files"])
    monkeypatch.chdir(folder)
    user = User(folder, monkeypatch, answers=case.get("answers", {}), outputs=case.get("outputs", {}))
    user.options.update(case.get("options", {}))
    return user


def refuse(user):
    with pytest.raises(UserInputError) as caught:
        user.plan()
    return caught.value


def follow_until_planned(user, step_count):
    error = refuse(user)
    for _ in range(step_count):
        assert error.advice, f"only a sentence: {error}"
        for step in error.advice[0].steps:
            assert str(step) in str(error), "the user is shown something else, such as a masked path"
        user.follow(error.advice[0])
        try:
            return user.plan()
        except UserInputError as next_error:
            error = next_error
    pytest.fail(f"still refused: {error}")


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name, case in CASES.items() if "brokers" in case])
def test_advice_leads_to_the_right_plan(name, tmp_path, monkeypatch):
    case = CASES[name]

    deployment = follow_until_planned(start(case, tmp_path, monkeypatch), case.get("steps", 1))

    topology = deployment.topology
    assert sorted(broker.hostname for broker in topology.brokers) == sorted(case["brokers"])
    assert len(topology.balancers) == case.get("proxies", 0)
    assert not [text for text in deployment.assumptions if text.startswith("No proxy forwards")]


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if "brokers" not in case])
def test_input_without_brokers_is_called_untestable(name, tmp_path, monkeypatch):
    error = refuse(start(CASES[name], tmp_path, monkeypatch))

    assert [type(step) for step in error.advice[0].steps] == [Untestable]
