"""A script that a broker sources is diagnosed as the broker's, also in a folder given with ``--rmq-config``."""

from __future__ import annotations

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.engine.suspects import find_suspects
from pytest_rmqha.settings.inputs import read_topology
from pytest_rmqha.settings.settings import resolve


def test_script_of_a_broker_is_not_taken_for_a_check_of_keepalived(tmp_path):
    (tmp_path / "rmq1").mkdir()
    (tmp_path / "rmq1/rabbitmq-env.conf").write_text(". /etc/rabbitmq/site.sh\n")
    (tmp_path / "rmq1/site.sh").write_text("pgrep epmd || epmd -daemon\n")
    settings = resolve(lambda _: None, {"RMQ_CONFIG": "."}, lambda _: None, here=tmp_path, beside_ini=tmp_path)
    broker = load_configuration(settings, read_topology(settings)).members["rmq1"]

    assert "site.sh" in [file.name for file in broker]
    assert not find_suspects([Symptom.TAKE_OVER], [broker])
