"""With the deployed files at hand, a reviewer reads what a change does, and nothing that was there before."""

import json
import shutil

import pytest

from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.results.verdict.exit_code import SAFE, UNSAFE
from tests.support.reports import (
    list_missing,
)

PLAN = ["verify", "config", "--plan", "--fail-on-new"]
PIPELINE = {"RMQ_AGREEMENT": "agreement.yaml", "RMQ_CONFIG_BASE": "deployed"}
ROUTE = {"dead-letter-exchange": "", "dead-letter-routing-key": "failed"}
NAME = "<b>@work"


@pytest.fixture
def config(request, tmp_path):
    folder = shutil.copytree(request.config.rootpath / "examples/typical-pair", tmp_path / "config")
    definitions = json.loads((folder / "definitions.json").read_text())
    for name in (NAME, "failed"):
        queue = {"vhost": "depot", "name": name, "durable": True, "arguments": {"x-queue-type": "quorum"}}
        definitions["queues"].append(queue)
    (folder / "definitions.json").write_text(json.dumps(definitions, indent=1))
    add_policy(folder, "route", ROUTE, priority=50)
    return folder


def add_policy(folder, name, definition, priority):
    definitions = json.loads((folder / "definitions.json").read_text())
    policy = {"vhost": "depot", "name": name, "pattern": "@work", "definition": definition, "priority": priority}
    definitions.setdefault("policies", []).append(policy)
    (folder / "definitions.json").write_text(json.dumps(definitions, indent=1))


def replace_text(file, old, new):
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def deploy(rmqha, config):
    shutil.copytree(config, config.with_name("deployed"))
    draft = save_plan(rmqha, config)["draft"]
    config.with_name("agreement.yaml").write_text(draft.replace("TODO", "ops"))


def save_plan(rmqha, config, **variables):
    text = rmqha([*PLAN, "--json"], **variables).text
    plan, _ = json.JSONDecoder().raw_decode(text[text.index("{\n") :])
    config.with_name("plan.json").write_text(json.dumps(plan))
    return plan


@pytest.mark.slow
def test_harmless_change_is_shown_without_settings_or_old_risks(rmqha, config):
    deploy(rmqha, config)
    add_policy(config, "more", ROUTE | {"delivery-limit": 7}, priority=60)

    answer = rmqha(PLAN, **PIPELINE)
    assert answer.code == SAFE, answer.text
    assert list_missing(answer.text, NAME, "delivery-limit") == []
    assert "RMQ_AGREEMENT" not in answer.text
    assert "Risks" not in answer.text

    plan = save_plan(rmqha, config, **PIPELINE)
    assert plan["counts"]["risks"]
    assert rmqha(["report", "annotations", "plan.json"]).text.strip() == ""
    summary = rmqha(["report", "summary", "plan.json"]).text
    assert f"`{NAME} " in summary
    assert ENGLISH("plan_only_files") in summary


@pytest.mark.slow
def test_policy_that_may_displace_a_route_fails_the_plan_and_the_run(rmqha, config, tmp_path):
    deploy(rmqha, config)
    add_policy(config, "rival", {"delivery-limit": 7}, priority=50)

    for command in (PLAN, ["verify", "config", "--fail-on-new", "--reports=runs"]):
        answer = rmqha(command, PLANTED="", **PIPELINE)
        assert answer.code == UNSAFE, answer.text
        assert "definitions.json:" in answer.text
        assert ENGLISH("queue_changes") in answer.text

    (manifest,) = tmp_path.glob("runs/*/manifest.json")
    assert ENGLISH("queue_changes") in rmqha(["report", "summary", str(manifest.parent)]).text


@pytest.mark.slow
def test_defects_in_an_unchanged_file_are_annotated_once_at_the_changed_line(rmqha, config):
    replace_text(config / "haproxy.cfg", " check", " send-proxy check")
    settings = config / "rabbitmq.conf"
    settings.write_text("proxy_protocol = true\n" + settings.read_text())
    deploy(rmqha, config)
    replace_text(settings, "proxy_protocol = true", "proxy_protocol = false")

    save_plan(rmqha, config, **PIPELINE)

    annotation, loss = rmqha(["report", "annotations", "plan.json"]).text.splitlines()
    assert loss.startswith("::error title=loss::")
    assert annotation.startswith("::error file=config/rabbitmq.conf,line=1,")
    assert "config/haproxy.cfg:" in annotation
