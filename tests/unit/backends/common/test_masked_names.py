"""A password that is also the name of a virtual host is hidden as a password, and shown as a name."""

import pytest

from pytest_rmqha.base.masking.known import clean
from tests.support.fix_folders import PRINTED, copy_example, replace_text
from tests.support.read_folders import format_findings, read


@pytest.mark.parametrize(
    ("text", "cleaned"),
    [
        ("queue jobs in vhost hrsystem", "queue jobs in vhost hrsystem"),
        ("auth_pass hrsystem", "auth_pass ***"),
        ("the other one is balancer-02", "the other one is ***"),
    ],
)
def test_plain_word_is_masked_only_after_its_keyword(text, cleaned):
    read(PRINTED)
    assert clean(text) == cleaned


def test_findings_do_not_quote_the_password():
    findings = [line for line in format_findings(PRINTED).splitlines() if "auth_pass" in line]
    assert findings
    assert "hrsystem" not in clean("\n".join(findings))


def test_distinctive_password_stays_masked_as_a_name(tmp_path):
    folder = copy_example(PRINTED, tmp_path)
    replace_text(folder / "definitions.json", "hrsystem", "balancer-02")
    read(folder)
    assert clean("queue jobs in vhost balancer-02") == "queue jobs in vhost ***"
