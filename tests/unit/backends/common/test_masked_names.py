"""A password that is also the name of a virtual host is shown as that name, and masked as a password."""

import base64

import pytest

from pytest_rmqha.base.masking.known import clean, clean_log
from pytest_rmqha.base.text.text_layout import wrap
from tests.support.inputs.fix_folders import PRINTED, copy_example, replace_text
from tests.support.inputs.read_folders import format_findings, read


@pytest.fixture(params=["hrsystem", "balancer-02"], ids=["a plain word", "a distinctive text"])
def password(request, tmp_path):
    """Load a stack whose vhost is named like one of its passwords."""
    folder = copy_example(PRINTED, tmp_path)
    replace_text(folder / "definitions.json", "hrsystem", request.param)
    read(folder)
    return request.param


@pytest.mark.parametrize(
    "text",
    [
        "queue jobs in vhost {}",
        '"name": "jobs", "vhost": "{}"',
        "user 'shop' authenticated and granted access to vhost '{}'",
        "no route from {} to jobs",
        "login refused, see /var/log/{}/auth.log",
    ],
)
def test_name_is_shown(password, text):
    assert clean_log(text.format(password)) == text.format(password)


@pytest.mark.parametrize("text", ["auth_pass {}", '"password": "{}"', "amqp://shop:{}@mq1"])
def test_password_is_masked_where_it_stands(password, text):
    assert clean(text.format(password)) == text.format("***")


@pytest.mark.parametrize(
    "text", ["login with {} was refused", "invalid password '{}'", "auth failed for shop:{}", 'bad cookie <<"{}">>']
)
def test_password_is_masked_where_a_program_echoes_it(password, text):
    assert clean_log(text.format(password)) == text.format("***")


def test_one_line_shows_the_name_and_masks_the_password(password):
    line = "login to vhost '{}' with '{}' failed"
    assert clean_log(line.format(password, password)) == line.format(password, "***")


def test_encoded_password_is_masked_everywhere(password):
    assert clean(f"sent {base64.b64encode(password.encode()).decode()}") == "sent ***"


def test_findings_do_not_quote_the_password():
    findings = [line for line in format_findings(PRINTED).splitlines() if "auth_pass" in line]
    assert findings
    assert "hrsystem" not in clean("\n".join(findings))


def test_wrapping_does_not_turn_a_word_into_a_secret():
    lines = wrap("guest logs in with the default password at the VIP", width=len("guest logs in with the default"))
    assert [clean(line) for line in lines] == lines


def test_warning_of_keepalived_about_a_long_password_stays_readable():
    warning = "keepalived.conf:29: warning: Truncating auth_pass to 8 characters"
    assert clean(warning) == warning


@pytest.mark.parametrize("draft", ["vars: {cookie: rmqha-substitute, port: 1}", "  db_password: rmqha-substitute"])
def test_substitute_in_a_draft_can_be_copied(draft):
    assert clean(draft) == draft
