"""G15: an alternate exchange that the broker lacks is a broken route."""

import json
from pathlib import Path
from types import SimpleNamespace

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.definitions.alternate_exchanges import check_alternates
from tests.support.inputs.definitions import exchange, export, inventory

EVENTS = exchange("events", arguments={"alternate-exchange": "rest"})


def check(*entries, unread="", built_in=()):
    text = json.dumps(export(*entries), indent=1)
    file = ConfigFile("definitions.json", Path("definitions.json"), "", text.encode(), 0o644)
    configuration = SimpleNamespace(definitions=[file], unread_definitions=unread)
    return check_alternates(inventory(*entries, *built_in), configuration), text.splitlines()


def test_missing_alternate_fails_at_its_line():
    (verdict,), lines = check(EVENTS, exchange("rset"))

    assert verdict.subjects.failed == ("exchange events in vhost shop",)
    assert '"alternate-exchange": "rest"' in lines[verdict.locations[0].line - 1]


def test_existing_alternate_passes_and_none_gets_no_verdict():
    (verdict,), _lines = check(EVENTS, exchange("rest"))

    assert verdict.outcome is Outcome.HELD
    assert not check(exchange("events"))[0]


def test_alternate_that_a_skipped_script_may_declare_is_undecided():
    (verdict,), _lines = check(EVENTS, unread="the effect of setup.sh")

    assert verdict.outcome is Outcome.UNDECIDED


def test_exchange_that_the_files_do_not_declare_is_not_judged():
    verdicts, _lines = check(built_in=[exchange("amq.direct", arguments={"alternate-exchange": "rest"})])

    assert not verdicts
