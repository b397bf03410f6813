"""The back end from its settings to its final report, on hosts that only answer."""

import contextlib
import stat
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import ConsentRequired, UserInputError
from pytest_rmqha.execution.lifecycle import load_files, read_settings
from pytest_rmqha.servers import backend, stack
from pytest_rmqha.servers.collect import survey
from tests.support.doubles.fake_servers import RECORD, FakeConnection
from tests.support.doubles.fake_site import FakeSite


@pytest.fixture
def site(tmp_path, monkeypatch):
    (tmp_path / "stack").mkdir()
    site = FakeSite(tmp_path / "stack")
    site.read_files()
    (site.folder / "servers.yaml").write_text(RECORD)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr(survey, "connect", lambda *_: contextlib.nullcontext([*map(site.connect, site.hosts)]))
    monkeypatch.setattr(backend, "SshConnection", lambda *_, **__: FakeConnection("jump", {"uname": "jump"}))
    monkeypatch.setattr(backend, "_require_same_files", Mock())
    monkeypatch.setattr(stack, "SETTLED_WITHIN", seconds(0))
    return site


def test_without_consent_there_is_only_a_proposal(site):
    with pytest.raises(ConsentRequired, match="5 hosts"):
        load_files(read_settings(servers=site.folder))


def test_program_that_cannot_be_identified_is_refused(site):
    site.hosts["edge2"].start(700, "haproxy", "haproxy-db.service")
    with pytest.raises(UserInputError, match=r"(?s)problems on 1 of 5.*edge2: haproxy runs more than once"):
        load_files(read_settings(servers=site.folder, confirm="orders"))


def test_counters_are_compared_between_two_readings(site):
    def count_one_more(*_):
        site.counters = [["the virtual host shop", "mq1", len(readings) + 1]]
        readings.append(site.format_counters())
        return readings[-1]

    readings = []
    site.hosts["mq1"].answers["exometer_slide"] = count_one_more
    with pytest.raises(UserInputError, match="through the virtual host shop"):
        load_files(read_settings(servers=site.folder, confirm="orders"))


def test_report_has_the_result_of_the_final_audit(site, tmp_path):
    site.hosts["edge1"].unexplained = ["198.18.70.200"]
    settings, files = load_files(read_settings(servers=site.folder, confirm="orders"))
    servers = backend.make_stack(settings, files, "run", tmp_path / "run", Mock())
    assert servers.vip.router_id == 51
    assert servers.describe().differences is None
    site.definitions["users"] = [{"name": "dismissed"}]
    (tmp_path / "run" / "log").touch(mode=0o644)

    servers._clean_up(site.folder)
    servers.down()

    report = servers.describe()
    assert [difference.text for difference in report.differences] == ["the user dismissed is new"]
    assert (report.traces, report.unexplained_addresses) == ((), ("198.18.70.200 on edge1",))
    assert stat.S_IMODE((tmp_path / "run" / "log").stat().st_mode) == 0o600
