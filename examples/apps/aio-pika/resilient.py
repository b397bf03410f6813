"""An aio-pika work queue that survives fail-overs. Run it with the argument ``producer`` or ``consumer``."""

import asyncio
import os
import sys
import time
import uuid

import aio_pika
from yarl import URL

BROKER = URL(os.environ["AMQP_URL"]).update_query(
    heartbeat=5,  # VIP holder killed: nothing closes the connection, so only a heartbeat reveals that it is dead
    reconnect_interval=1,  # broker killed or cluster restarted: the default pause is 5 s
    fail_fast=0,  # brokers down at the start: retry the first connection too
)
ERRORS = (*aio_pika.exceptions.CONNECTION_EXCEPTIONS, TimeoutError)


async def produce(channel, queue):
    while True:
        due = time.monotonic() + 0.05
        order = uuid.uuid4().hex
        message = aio_pika.Message(order.encode(), delivery_mode=aio_pika.DeliveryMode.PERSISTENT)
        # Broker isolated or leader killed: publish waits for the confirm. An order without one is published again.
        # Memory alarm: the retries use the same connection, so none pile up.
        while True:
            try:
                await channel.default_exchange.publish(message, queue.name, timeout=10)
                break
            except ERRORS as error:
                print(f"publishing again after {error!r}")
                await asyncio.sleep(0.5)
        print("sent", order)
        await asyncio.sleep(due - time.monotonic())


async def process(message):
    print("received", message.body.decode())
    await message.ack()


async def consume(channel, queue):
    await channel.set_qos(prefetch_count=10)
    await queue.consume(process)
    await asyncio.Future()


async def main(work):
    # connect_robust restores only what was set up once, so a failure before that needs this loop.
    while True:
        try:
            async with await aio_pika.connect_robust(BROKER, timeout=5) as connection:
                channel = await connection.channel(on_return_raises=True)
                queue = await channel.declare_queue("orders", durable=True, arguments={"x-queue-type": "quorum"})
                await work(channel, queue)
        except ERRORS as error:
            print(f"starting again after {error!r}")
            await asyncio.sleep(1)


asyncio.run(main({"producer": produce, "consumer": consume}[sys.argv[1]]))
