"""Transient queues are left out when the definitions of servers are compared."""

from pytest_rmqha.servers.collect.definitions import omit_transient_queues


def test_binding_to_an_exchange_of_the_same_name_is_kept():
    to_queue = {"vhost": "shop", "source": "in", "destination": "events", "destination_type": "queue"}
    to_exchange = {**to_queue, "destination_type": "exchange"}
    queue = {"vhost": "shop", "name": "events", "auto_delete": True}

    lasting = omit_transient_queues({"queues": [queue], "bindings": [to_queue, to_exchange]})

    assert lasting == {"queues": [], "bindings": [to_exchange]}
