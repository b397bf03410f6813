"""The URLs and virtual hosts of a user's own client, in sessions with real leases on a fake stack."""

import pytest

FAKE_STACK = """
import asyncio
import socket
from urllib.parse import urlsplit

from pytest_rmqha.backends.containers import backend
from pytest_rmqha.base import dialling
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.faults import Fault
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from tests.support.doubles.fakes import FakeClient, FakeStack, World

backend.describe_machine = lambda: "no engine"
backend.validate_machine = lambda *_: None


class Stack(FakeStack):
    rebuilds = 0
    failed_rebuilds = 0
    knows_queue_types = True

    def __init__(self):
        world = World()
        super().__init__(world, FakeClient())
        self.services = self.cluster.nodes[0].services
        self.queue_types = {}
        self.dialled = []
        self.during_rebuild = lambda: None
        for api in world.apis:
            self.record_queue_types(api)

    def record_queue_types(self, api):
        get = api.get

        def ask(method, path, body=None, timeout=None):
            if method == "PUT" and self.knows_queue_types:
                self.queue_types[path] = body

        api.ask = ask
        api.get = lambda path, timeout=None: self.queue_types.get(path) or get(path, timeout)

    def use_default_queue_type(self, vhost):
        self.queue_types[f"vhosts/{vhost}"] = {"default_queue_type": "classic"}

    def enter_variant(self, name):
        pass

    def rebuild(self, variant=None):
        self.rebuilds += 1
        self.api.objects.vhosts.clear()
        self.queue_types.clear()
        self.during_rebuild()
        self.needs_rebuild = False

    def locate(self, host, port, timeout):
        self.dialled.append(host)
        raise ConnectionRefusedError

    def dial(self, url):
        "Return the addresses to which a connection to the URL is forwarded."
        self.dialled.clear()
        with socket.create_connection(("127.0.0.1", urlsplit(url).port), timeout=10) as connection:
            connection.recv(1)
        return self.dialled.copy()

    def get_queue_type(self, url):
        return self.queue_types[f"vhosts{urlsplit(url).path}"]["default_queue_type"]


@pytest.fixture(scope="session")
def rmq_stack(request, rmq_settings):
    stack = request.config.stash[STACK] = Stack()
    stage_fixture.reduce_queues = lambda item, stack: None
    dialling.use_tunnel(stack.locate)
    yield stack
    del request.config.stash[STACK]
    assert not [name for name in stack.api.objects.vhosts if name.startswith("rmqha.")]


@pytest.fixture(scope="module")
def vhost(rmq_vhost_factory):
    with rmq_vhost_factory(default_queue_type="quorum") as vhost:
        yield vhost
"""


@pytest.mark.slow
def test_shared_vhost_outlasts_leases_and_rebuilds(session):
    tests = """
def test_shared(vhost, rmq_stack, rmq_stage):
    assert rmq_stack.dial(vhost.url) == [rmq_stack.front]
    assert [rmq_stack.dial(url) for url in vhost.broker_urls] == [[node.address] for node in vhost.cluster.nodes]
    assert urlsplit(vhost.url).password not in repr(vhost)
    with pytest.raises(UserInputError, match="with_link=True"):
        vhost.link

@pytest.mark.parametrize("attempt", [1, 2])
def test_leaves_the_stack_dirty(vhost, rmq_stack, rmq_stage, attempt):
    def dial():
        assert rmq_stack.dial(vhost.url) == []
        assert rmq_stack.dial(vhost.broker_urls[0]) == []

    assert vhost.cluster.vhost in rmq_stack.api.objects.vhosts
    rmq_stack.during_rebuild = dial
    rmq_stage.request_rebuild()

def test_without_a_lease(vhost, rmq_stack):
    assert rmq_stack.rebuilds == 2
    assert rmq_stack.dial(vhost.url) == [rmq_stack.front]
    assert rmq_stack.get_queue_type(vhost.url) == "quorum"
    rmq_stack.needs_rebuild = True

def test_of_another_client_restores_it_too(rmq_stack, rmq_stage):
    assert rmq_stack.rebuilds == 3
    assert any("shared" in name for name in rmq_stack.api.objects.vhosts)
"""
    session(FAKE_STACK + tests).assert_outcomes(passed=5)


@pytest.mark.slow
def test_urls_of_a_test_share_their_login_and_queue_type(session):
    tests = """
@pytest.mark.rmq_default_queue_type("quorum")
def test_urls(rmq_broker_urls, rmq_amqp_url, rmq_cluster, rmq_stack):
    assert [rmq_stack.dial(url) for url in rmq_broker_urls] == [[node.address] for node in rmq_cluster.nodes]
    assert len({url.partition("@")[0] for url in (rmq_amqp_url, *rmq_broker_urls)}) == 1
    assert rmq_stack.get_queue_type(rmq_amqp_url) == "quorum"
"""
    session(FAKE_STACK + tests).assert_outcomes(passed=1)


@pytest.mark.slow
def test_series_that_ignores_the_queue_type_is_an_error(session):
    tests = """
Stack.knows_queue_types = False

@pytest.mark.rmq_default_queue_type("quorum")
def test_own(rmq_amqp_url): pass

def test_shared(vhost): pass
"""
    result = session(FAKE_STACK + tests)

    result.assert_outcomes(errors=2)
    result.stdout.fnmatch_lines(["*default queue type quorum: got RabbitMQ 3.10, which has ignored it*4.3*"] * 2)


def test_unknown_queue_type_is_refused(session):
    result = session('@pytest.mark.rmq_default_queue_type("quorom")\ndef test_it(): pass')

    result.stdout.fnmatch_lines(["*rmq_default_queue_type*'quorom'*quorum or classic*"])


@pytest.mark.slow
def test_failed_async_injection_is_shown_at_the_users_line(session):
    tests = """
def test_it(rmq_chaos):
    fault = Fault("cut", lambda: None, lambda: None, lambda: False, lambda: True, within=seconds(0))

    async def strike():
        async with rmq_chaos.inject_async(fault):
            pass

    asyncio.run(strike())
"""
    result = session(FAKE_STACK + tests)

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([">*async with rmq_chaos.inject_async(fault):", "E*FaultNotInjected*"])
    result.stdout.no_fnmatch_line("*concurrent/futures*")
