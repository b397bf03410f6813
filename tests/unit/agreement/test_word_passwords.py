"""A password that is also a name or an ordinary word leaves no trace in a draft, and older drafts still match."""

from dataclasses import replace

import pytest

from pytest_rmqha.agreement.losses import confirm_losses, list_unused_confirmations
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.base.masking.known import clean, learn
from pytest_rmqha.deployment.files.masked_digests import compute_masked_digests
from pytest_rmqha.deployment.files.passwords import register_secrets
from pytest_rmqha.formats.config_file import read_file
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, Effect
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.report.wording.known_draft import format_draft
from pytest_rmqha.results.known.comparison import compare
from pytest_rmqha.rules.changes.assumptions import apply_confirmations
from tests.support.inputs.fix_folders import TYPICAL_PAIR, copy_example, replace_text
from tests.support.known_failures import DAY, append_draft, read_baseline

CAUSE = "keepalived.process-only-command"
ENTRY = f"""known_failures:
  - cause: {CAUSE}
    owner: TODO
    reason: TODO
    expires: 2099-04-10
    subjects:
      - subject: {{}}
        value: {{}}
"""
OLDER_DRAFTS = {
    "killall": ENTRY.format("balancers", "script"),
    "balancers": ENTRY.format("'***'", 'script "/usr/bin/killall -0 haproxy"'),
}
"""By the password, as they were printed while it was masked everywhere. So were the confirmations below."""


def copy_with_password(tmp_path, password):
    folder = copy_example(TYPICAL_PAIR, tmp_path / password)
    for file in folder.glob("*/keepalived.conf"):
        replace_text(file, "auth_pass 4711", f"auth_pass {password}")
    return folder


def draft(folder):
    baseline = read_baseline(folder)
    return clean(format_draft(baseline, compare(baseline)))


def judge(folder, terms):
    return {item.standing for item in compare(read_baseline(folder, terms)) if CAUSE in item.causes}


@pytest.mark.slow
@pytest.mark.parametrize("password", ["keepalived", "haproxy", "balancers", "killall", "5672", "process-only", "2030"])
def test_draft_does_not_depend_on_password(tmp_path, password):
    expected = draft(copy_with_password(tmp_path, "Xk29fj3k"))

    assert draft(copy_with_password(tmp_path, password)) == expected


@pytest.mark.slow
@pytest.mark.parametrize("password", OLDER_DRAFTS)
def test_older_draft_covers_only_what_it_was_made_for(tmp_path, password):
    terms = append_draft(tmp_path / "agreement.yaml", OLDER_DRAFTS[password])

    assert "new" in judge(copy_with_password(tmp_path, "Xk29fj3k"), terms)
    assert judge(copy_with_password(tmp_path, password), terms) == {"known"}


def test_older_confirmation_of_a_loss_matches():
    learn(["broker"])
    terms = AgreementTerms(confirmed_losses={"consumer_timeout: 30 min -> 1 min, on every ***": DAY})
    loss = Loss(subject="consumer_timeout: 30 min -> 1 min, on every broker", text="")
    other = replace(loss, subject="consumer_timeout: 30 min -> 1 min, on every balancer")

    losses = confirm_losses([loss, other], terms, DAY)

    assert [each.is_confirmed for each in losses] == [True, False]
    assert list_unused_confirmations(losses, terms) == ()


def test_older_confirmation_of_an_assumption_matches():
    learn(["broker"])
    assumptions = [
        Difference(kind=DifferenceKind.USER, effect=Effect.UNDECIDED, text="", subject=user, host="gw1")
        for user in ("broker", "proxy")
    ]

    confirmed = apply_confirmations(assumptions, {"user *** on gw1": "ops"})

    assert [assumption.confirmed_by for assumption in confirmed] == ["ops", ""]


@pytest.mark.parametrize("password", ["killall", "interface", "chk_haproxy", "MASTER"])
def test_stored_digest_does_not_depend_on_password(tmp_path, password):
    def compute_digest(folder):
        files = [read_file(folder / "gw1/keepalived.conf", "/etc/keepalived/keepalived.conf")]
        register_secrets(files)
        return compute_masked_digests(files)

    expected = compute_digest(copy_with_password(tmp_path, "Xk29fj3k"))

    assert compute_digest(copy_with_password(tmp_path, password)) == expected
