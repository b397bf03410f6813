"""Celery with quorum queues and otherwise its defaults. Run as a script, this is the producer."""

import os
import time
import uuid

from celery import Celery
from kombu.exceptions import OperationalError

app = Celery("orders", broker=os.environ["AMQP_URL"])
app.conf.task_default_queue_type = "quorum"


@app.task(name="process")
def process(order):
    print(f"received {order}")  # one argument, because the worker logs each on a line of its own


if __name__ == "__main__":
    while True:
        order = uuid.uuid4().hex
        try:
            process.delay(order)
            print("sent", order)
        except OperationalError as error:
            print(f"could not publish: {error!r}")
        time.sleep(0.05)
