"""The user's own queues, routes and shovels, and loads on them, for the shipped suites."""

from pytest_rmqha.model.backlog import (
    BURST,
    MOST_PER_PUBLISHER,
    USER_BACKLOG,
    USER_TRAFFIC,
    divide_within,
)
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.probes import ABSENT_NAME, Action, DeadLetter, Rejection, Right
from pytest_rmqha.model.queues.overflow import (
    LENGTH_LIMITS,
    Fill,
    drops_by_definition,
    format_duration,
    list_bounded,
    plan_fills,
)
from pytest_rmqha.model.queues.passages import Passage, ShovelRouter
from pytest_rmqha.model.queues.plan import (
    ABSENCE,
    LONGEST_POWER_CUT,
    MAX_BACKLOG,
    MESSAGE_BYTES,
    Inventory,
    Plan,
    Target,
    build_routers,
    limits_in_reach,
    list_represented,
    note_unjudged,
)
from pytest_rmqha.model.queues.queue import (
    LossyQueues,
    Queue,
    RecoveryPoint,
    describe,
    find_exemption,
    find_recovery_point,
    quote_name,
)
from pytest_rmqha.model.queues.routing import ANY_WORD, BUILT_IN, DEFAULT_EXCHANGE, Route, Router, get_dead_letter_route
from pytest_rmqha.model.queues.shovel import LossySetting, Shovel, read_shovels
from pytest_rmqha.model.queues.size import extend_for_queues, slow_down_for_queues
from pytest_rmqha.model.queues.witnesses import Witness
from pytest_rmqha.model.queues.write_back import WRITEBACK, format_recovery_point, is_write_back_accepted
from pytest_rmqha.scenarios.backlog import LeaderBacklog, await_further_confirms
from pytest_rmqha.scenarios.user_queues.declared_queues import (
    TIMEOUT,
    UserQueues,
    await_running,
    collect_affected_queues,
    delete,
    is_judged,
    list_section,
    list_shovels,
    load_access,
    plan_load,
    read_inventory,
    restore_deleted,
    self_deleting_queues,
    unwrap_binary,
    user_queues,
)
from pytest_rmqha.scenarios.user_queues.queue_load import (
    BACKLOG,
    LIVE,
    TRICKLE,
    Messages,
    QueueLoad,
    choose_lasting,
    list_coverage,
    outlasts_experiments,
    to_target,
)
from pytest_rmqha.scenarios.user_queues.queue_loss import (
    IF_INTENDED,
    MAX_LOCATED,
    SHOWN,
    QueueLoss,
    describe_represented,
    name_losing_queues,
)
