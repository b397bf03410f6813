"""Holds our model of policies, routing and permissions against a real broker, with generated cases.

``make model`` runs the full form, and CONTRIBUTING.md has its variables. Without them, this is the quick form.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

import pytest

from pytest_rmqha.backends.clients.management import Management
from pytest_rmqha.backends.clients.queue_depth import AmqpEndpoint
from pytest_rmqha.backends.clients.tunnel import Tunnel
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.images.store import require_present
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.definitions import declared_queues
from pytest_rmqha.model import releases
from pytest_rmqha.model.queues import queue, routing
from pytest_rmqha.model.releases.series import remove_patch
from pytest_rmqha.probes.deployed.rights import Permissions
from pytest_rmqha.settings.image_spec import image_specs
from tests.contract.broker_model import observation
from tests.contract.broker_model.cases import generate_settings, generate_vhosts
from tests.contract.broker_model.comparison import Comparison, list_missing_evidence, read_stack
from tests.contract.broker_model.observation import Observation
from tests.contract.small_run import SmallRun, dialling_through

SERIES = os.environ.get("MODEL_SERIES", "").split() or [releases.REFERENCE]
IMAGE = os.environ.get("MODEL_IMAGE")
CASES = int(os.environ.get("MODEL_CASES") or 120)
SEED = int(os.environ.get("MODEL_SEED") or 1)

SERVICE = "model-broker"
USER = "observer"
SETTLES_WITHIN = 30
"""The seconds after which a dead letter or a report that is still missing is a disagreement."""


@dataclass(frozen=True)
class Trial:
    """What one broker has done with the generated files."""

    release: str
    settings: list[str]
    observation: Observation

    def compare(self) -> Comparison:
        declared_queues.resolve_queues.cache_clear()
        declared_queues.resolve_routers.cache_clear()
        return Comparison(read_stack(self.settings, self.observation.vhosts, self.release), self.observation)


@contextlib.contextmanager
def start_broker(small_run: SmallRun, series: str, settings: list[str]) -> Iterator[AmqpEndpoint]:
    images = require_present(image_specs(remove_patch(series), {"broker": IMAGE} if IMAGE else {}, roles=["broker"]))
    password = secrets.token_hex(12)
    lines = [*settings, f"default_user = {USER}", f"default_pass = {password}", ""]
    files = [
        FileToPut("/etc/rabbitmq/rabbitmq.conf", "\n".join(lines).encode(), 0o644),
        FileToPut("/etc/rabbitmq/enabled_plugins", b"[rabbitmq_management].\n", 0o644),
    ]
    try:
        address = replace(small_run, images=images).member(SERVICE, "broker", files=files)
        await_match(
            lambda: small_run.engine.logs(SERVICE),
            lambda text: "startup complete" in text,
            what="a broker",
            within=seconds(observation.TIMEOUT),
        )
        yield AmqpEndpoint(address, USER, password)
    finally:
        small_run.remove(SERVICE)


def run_trial(api: Management, amqp: AmqpEndpoint, settings: list[str]) -> Trial:
    overview = await_match(lambda: api.get("overview"), bool, what="its API", within=seconds(30), ignore=(ToolFailed,))
    release = overview["rabbitmq_version"]
    trial = Trial(release, settings, Observation(api, amqp, generate_vhosts(SEED, release, CASES)))
    trial.observation.exercise()
    trial.observation.refresh()
    deadline = time.monotonic() + SETTLES_WITHIN
    while trial.compare().disagreements and time.monotonic() < deadline:
        time.sleep(1)
        trial.observation.refresh()
    return trial


@pytest.fixture(scope="module", params=SERIES)
def trial(request: pytest.FixtureRequest, small_run: SmallRun, relay: Tunnel) -> Trial:
    settings = generate_settings(SEED, request.param)
    with start_broker(small_run, request.param, settings) as amqp, dialling_through(relay):
        finished = run_trial(Management(amqp.host, amqp.user, amqp.password), amqp, settings)
    assert remove_patch(finished.release) == remove_patch(request.param), "the image has another release series"
    return finished


@pytest.mark.slow
def test_real_broker_does_what_the_model_predicts(trial: Trial, capsys: pytest.CaptureFixture[str]) -> None:
    comparison = trial.compare()

    with capsys.disabled():
        sys.stdout.write(f"\nRabbitMQ {trial.release}, seed {SEED}: {dict(sorted(comparison.evidence.items()))}\n")
    assert not comparison.disagreements, "\n".join(comparison.disagreements)
    assert comparison.evidence["cases"] == CASES
    assert list_missing_evidence(comparison, trial.release) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "name", "defect", "kind"),
    [
        (declared_queues, "get_unsupported_keys", lambda *_: frozenset(), "policy"),
        (declared_queues, "merge_policies", lambda policy, operator: {**operator, **policy}, "policy"),
        (declared_queues, "choose_type", lambda *_: "classic", "type"),
        (queue, "choose_setting", lambda _key, argument, _policy, **_: argument, "length"),
        (queue, "choose_setting", lambda _key, _argument, policy, **_: policy, "dead letters"),
        (queue.Queue, "rejects_publishes", False, "overflow"),
        (routing.Router, "get_alternate", lambda *_: None, "route"),
        (routing, "matches_any_header", lambda _binding: False, "route"),
        (Permissions, "list_conditions", lambda *_: [], "topic right"),
    ],
)
def test_real_broker_contradicts_a_sabotaged_model(
    trial: Trial, monkeypatch: pytest.MonkeyPatch, owner: object, name: str, defect: Callable[..., object], kind: str
) -> None:
    monkeypatch.setattr(owner, name, defect)

    disagreements = trial.compare().disagreements

    assert any(disagreement.startswith(f"{kind}:") for disagreement in disagreements)
