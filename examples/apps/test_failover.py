"""Run with: make apps APPS=pika && pytest examples/apps/test_failover.py"""

from pytest_rmqha.testing import killed


def test_orders_survive_the_loss_of_their_broker(rmq_app, rmq_cluster, rmq_chaos):
    app = rmq_app("pika/resilient.yaml")

    with rmq_chaos.inject(killed(rmq_cluster, app.broker)):
        app.assert_recovers(within=20)

    app.assert_nothing_lost()
