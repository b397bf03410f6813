"""A Celery application that survives fail-overs. Run as a script, this is the producer."""

import os
import socket
import time
import uuid

from celery import Celery
from celery.worker.consumer import Consumer
from celery.worker.state import maybe_shutdown

HEARTBEAT = 5


class PromptConsumer(Consumer):
    """The worker's consumer, with two changes for which Celery has no setting."""

    class Blueprint(Consumer.Blueprint):
        # This step declares 28 quorum queues on every reconnection. Keep it if tasks have a countdown or an ETA.
        default_steps = tuple(step for step in Consumer.Blueprint.default_steps if "DelayedDelivery" not in step)

    def ensure_connected(self, conn):
        # Cluster restarted, or down at the start: retry every second. Celery's own pause grows to 30 s.
        return conn.ensure_connection(report, interval_start=1, interval_step=0, callback=maybe_shutdown)


def report(error, _pause=None):
    print(f"reconnecting after {error!r}")


app = Celery("orders", broker=os.environ["AMQP_URL"])
app.conf.update(
    task_default_queue_type="quorum",
    worker_consumer=PromptConsumer,
    # Broker killed: remote control uses an exclusive queue, and the worker exits if that is still locked.
    worker_enable_remote_control=False,
    # Leader killed: reconnect after a channel error too, instead of exiting.
    broker_channel_error_retry=True,
    # A task is acknowledged after it has run, so that an interrupted one is delivered again.
    task_acks_late=True,
    worker_cancel_long_running_tasks_on_connection_loss=True,
    # VIP holder killed: nothing closes the connection, so only a heartbeat reveals that it is dead.
    broker_heartbeat=HEARTBEAT,
    broker_transport_options={
        # Broker isolated: publishing waits for the confirm.
        "confirm_publish": True,
        # VIP holder killed: a producer that waits for a confirm checks no heartbeats, so TCP must probe.
        # Memory alarm: unlike confirm_timeout, this keeps a blocked connection, so none pile up.
        "socket_settings": {socket.TCP_KEEPIDLE: 2, socket.TCP_KEEPINTVL: 1, socket.TCP_USER_TIMEOUT: 5000},
    },
)


@app.task(name="process")
def process(order):
    print(f"received {order}")  # one argument, because the worker logs each on a line of its own


def produce():
    order = uuid.uuid4().hex
    while True:
        try:
            # Pooled connections have no heartbeat, so the broker would keep those of a dead VIP holder.
            with app.connection_for_write(heartbeat=HEARTBEAT) as connection:
                connection.connect()
                while True:
                    due = time.monotonic() + 0.05
                    process.apply_async([order], connection=connection, retry=False)
                    print("sent", order)
                    order = uuid.uuid4().hex
                    time.sleep(max(0, due - time.monotonic()))
        except Exception as error:  # kombu, amqp and the socket share no narrower class
            report(error)  # the unconfirmed order is published again
            time.sleep(1)


if __name__ == "__main__":
    produce()
