"""A change that takes something from clients fails the check, until the user has added the line that it prints."""

import json
import re

import pytest

from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from tests.support.inputs.balancer_pair import HAPROXY, write_pair
from tests.support.manifests import validate

RUN = ["verify", "config", "--fail-on-new", "--agreement=agreement.yaml"]
CHANGE = [*RUN, "--config-base=deployed"]
PLAN = [*CHANGE, "--plan"]
HEADLINE = ENGLISH("answer_loss")
STATEMENT = "the limit on connections to port 5672 falls from 40000 to 4000"


@pytest.fixture
def propose(rmqha, tmp_path):
    """Adopt the gate, and return a function that writes a pull request with this ``maxconn``."""
    write_pair(tmp_path / "deployed", [(HAPROXY, "4000", "40000")])
    draft = read_json(rmqha(["verify", "deployed", "--plan", "--fail-on-new", "--json"]))["draft"]
    (tmp_path / "agreement.yaml").write_text(draft.replace("TODO", "ops") or "known_failures: []\n")
    return lambda maxconn: write_pair(tmp_path / "config", [(HAPROXY, "4000", str(maxconn))])


def read_json(result):
    document, _ = json.JSONDecoder().raw_decode(result.text[result.text.index("{\n") :])
    return document


def follow_advice(agreement, text):
    (line,) = [line for line in text.splitlines() if "{loss:" in line]
    agreement.write_text(agreement.read_text().replace("known_failures: []", "known_failures:") + line + "\n")


def unwrap(result):
    return " ".join(result.text.split())


@pytest.mark.slow
def test_printed_line_confirms_exactly_that_loss_for_a_while(rmqha, propose, tmp_path):
    agreement = tmp_path / "agreement.yaml"
    propose(4000)
    first = rmqha(PLAN)
    assert first.code == UNSAFE, first.text
    assert HEADLINE in first.text
    assert STATEMENT in unwrap(first)
    assert "haproxy.cfg:2: maxconn 40000 Now: haproxy.cfg:2: maxconn 4000 " in unwrap(first)

    follow_advice(agreement, first.text)
    confirmed = rmqha(PLAN)
    assert confirmed.code == SAFE, confirmed.text
    assert f"as the agreement accepts: On every balancer, {STATEMENT}" in unwrap(confirmed)

    propose(3000)
    larger = rmqha(PLAN)
    assert larger.code == UNSAFE
    assert "delete their lines from the agreement: connections to port 5672: 40000 -> 4000," in unwrap(larger)

    propose(4000)
    agreement.write_text(re.sub(r"expires: [\d-]+}", "expires: 2020-01-01}", agreement.read_text()))
    expired = rmqha(PLAN)
    assert expired.code == UNSAFE
    follow_advice(agreement, expired.text)
    assert rmqha(PLAN).code == SAFE


@pytest.mark.slow
def test_saved_plan_reports_the_loss(rmqha, propose, tmp_path):
    propose(4000)
    plan = read_json(rmqha([*PLAN, "--json"]))
    (loss,) = plan["losses"]
    assert plan["exit_code"] == UNSAFE
    assert plan["draft"].endswith(loss["confirmation"] + "\n")

    (tmp_path / "plan.json").write_text(json.dumps(plan))
    summary = rmqha(["report", "summary", "plan.json"]).text
    assert summary.startswith(f"## {HEADLINE}")
    assert f"\n{loss['confirmation']}\n" in summary
    annotations = rmqha(["report", "annotations", "plan.json"]).text
    assert annotations.startswith("::error file=config/haproxy.cfg,line=2,title=loss::")


@pytest.mark.slow
def test_run_and_merge_fail_until_the_line_is_added(rmqha, propose, tmp_path):
    propose(4000)
    first = rmqha([*CHANGE, "--reports=first", "--seed=1"])
    assert first.code == UNSAFE, first.text
    assert HEADLINE in first.text

    (manifest,) = tmp_path.glob("first/*/manifest.json")
    run = manifest.parent
    validate(json.loads(manifest.read_text()))
    assert STATEMENT in (run / "verdict.html").read_text()
    assert rmqha(["report", "summary", str(run)]).text.startswith(f"## {HEADLINE}")
    assert "::error file=config/haproxy.cfg,line=2,title=loss" in rmqha(["report", "annotations", str(run)]).text

    assert rmqha([*RUN, "--reports=alone", "--seed=1"]).code == SAFE
    (alone,) = tmp_path.glob("alone/*/manifest.json")
    merged = rmqha(["report", "merge", str(run), str(alone), "--into=gate", "--fail-on-new"])
    assert merged.code == UNSAFE, merged.text

    follow_advice(tmp_path / "agreement.yaml", first.text)
    confirmed = rmqha(CHANGE)
    assert confirmed.code == SAFE, confirmed.text
    assert STATEMENT in unwrap(confirmed)


@pytest.mark.slow
@pytest.mark.parametrize("options", [["--plan"], []], ids=["plan", "run"])
def test_without_fail_on_new_a_loss_is_only_shown(rmqha, propose, options):
    propose(4000)
    result = rmqha(["verify", "config", "--config-base=deployed", *options])
    assert result.code == SAFE, result.text
    assert STATEMENT in unwrap(result)
    assert "{loss:" not in result.text


@pytest.mark.slow
def test_unreadable_deployed_files_leave_the_losses_unknown(rmqha, propose, tmp_path):
    propose(40000)
    (tmp_path / "deployed/rmqha.yaml").write_text("no such key: 1\n")
    plan = read_json(rmqha([*PLAN, "--json"]))
    confirmed_assumptions = plan["draft"].replace(plan["losses"][0]["confirmation"], "").replace("TODO", "ops")
    agreement = tmp_path / "agreement.yaml"
    agreement.write_text(agreement.read_text().replace("known_failures: []", "") + confirmed_assumptions)

    result = rmqha(PLAN)
    assert result.code == NO_VERDICT, result.text
    assert "nothing shows what clients lose" in unwrap(result)


def show_on_broker(subject):
    """Return the variables with which the suite's scenario reports a loss."""
    loss = f"Loss(subject=ON_BROKER + {subject!r}, text='The broker drops a key')"
    imports = (
        "from pytest_rmqha.model.findings.loss import ON_BROKER, Loss; from pytest_rmqha.testing.run import add_losses"
    )
    return {"PLANTED": f"{imports}; add_losses(request.node, [{loss}])"}


@pytest.mark.slow
def test_loss_that_only_the_broker_shows_needs_its_own_line(rmqha, propose, tmp_path):
    propose(40000)
    first = rmqha([*CHANGE, "--reports=first"], **show_on_broker("key a"))
    assert first.code == UNSAFE, first.text
    assert HEADLINE in first.text
    assert "NOT SAFE" not in first.text

    (manifest,) = tmp_path.glob("first/*/manifest.json")
    validate(json.loads(manifest.read_text()))
    resumed = rmqha([*CHANGE, f"--resume={manifest.parent}"], **show_on_broker("key a"))
    assert resumed.code == UNSAFE, resumed.text

    follow_advice(tmp_path / "agreement.yaml", first.text)
    confirmed = rmqha(CHANGE, **show_on_broker("key a"))
    assert confirmed.code == SAFE, confirmed.text
    assert "delete their lines" not in unwrap(confirmed)
    assert rmqha(CHANGE, **show_on_broker("key b")).code == UNSAFE


@pytest.mark.slow
def test_one_line_closes_a_port_that_the_list_was_made_for(rmqha, tmp_path):
    slow_check = (HAPROXY, "inter 1s", "inter 60s")  # only a draft with a known failure records the ports
    metrics = "listen metrics\n    bind :{}\n    server mq1 mq1:15692\n"
    second_port = (HAPROXY, "bind :5672", "bind :5672\n    bind :5673")
    write_pair(tmp_path / "deployed", [slow_check, second_port, (HAPROXY, "", metrics.format(15692))])
    draft = read_json(rmqha(["verify", "deployed", "--plan", "--fail-on-new", "--json"]))["draft"]
    assert "balancers with port 5673: 2" in draft
    (tmp_path / "agreement.yaml").write_text(draft.replace("TODO", "ops"))

    changes = [slow_check, (HAPROXY, "", metrics.format(9419))]
    write_pair(tmp_path / "config", changes)
    first = rmqha(PLAN)
    assert HEADLINE in first.text
    assert "need not be accepted: On every balancer, port 15692 closes." in unwrap(first)
    follow_advice(tmp_path / "agreement.yaml", first.text)
    assert rmqha(PLAN).code == SAFE

    # Neither the default branch nor the next pull request misses the port.
    assert rmqha([*RUN, "--plan"]).code == SAFE
    write_pair(tmp_path / "deployed", changes)
    later = rmqha(PLAN)
    assert later.code == SAFE
    assert "delete their lines" not in unwrap(later)
