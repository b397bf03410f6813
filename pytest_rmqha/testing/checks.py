"""Further checkers, measurements and expectations, for the shipped suites."""

from pytest_rmqha.checkers.audit.certificates import Certificate, format_date, has_undecodable, read_chain
from pytest_rmqha.checkers.audit.forced_stops import list_forced_stop_notes
from pytest_rmqha.checkers.audit.ignored_settings import IgnoredSetting, find_ignored_settings, shows_warnings
from pytest_rmqha.checkers.audit.logs import ENDED, blame_version
from pytest_rmqha.checkers.availability.availability import gaps_under_load
from pytest_rmqha.checkers.availability.ordinary import may_be_known
from pytest_rmqha.checkers.availability.ordinary_record import OrdinaryRecord
from pytest_rmqha.checkers.availability.patience import (
    ExcusedPeriod,
    Wait,
    find_excused_periods,
    idle_client_survives,
    outlasts,
    report_certain_delay,
    scale_heartbeat_timeout,
    scale_idle_time,
    silent_client_is_noticed,
)
from pytest_rmqha.checkers.availability.vip import find_slow_balancer, interruptions, stretches
from pytest_rmqha.checkers.messages.delivery import LOSS, is_accounted_for
from pytest_rmqha.checkers.time_limits import excuse_time_limit
from pytest_rmqha.checkers.verdict import is_accepted
from pytest_rmqha.model.findings.known_risks import SILENTLY_DELETED_QUEUE
from pytest_rmqha.model.findings.problems import Problem, blaming, find_misbehaving_hosts
from pytest_rmqha.model.findings.verdict import RECOVERS, RECOVERY_POINT
from pytest_rmqha.model.objectives import LATEST, describe_consumer_timeout_cost
from pytest_rmqha.model.releases import EXCLUSIVE_QUEUES_OUTLAST_PARTITIONS, parse_release
from pytest_rmqha.model.releases.partitions import PartitionOutcome, expect_partial_partition
from pytest_rmqha.model.releases.queues import QueueOutcome, expect_promotion
from pytest_rmqha.model.releases.scenarios import MIRRORED
from pytest_rmqha.model.releases.series import QUORUM_MEMBERS
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.results.metrics.gaps import SHORTEST_WAIT_FOR_REPAIR
from pytest_rmqha.results.metrics.ordinary import measure_delay, measure_outage
from pytest_rmqha.scenarios.checks import add_cost, makes_progress
from pytest_rmqha.scenarios.diagnosis import choose_loss_symptom
from pytest_rmqha.scenarios.lookups import find_last_event, list_events
