"""The quick start of aio-pika's manual. Run it with the argument ``producer`` or ``consumer``."""

import asyncio
import os
import sys
import uuid

import aio_pika


async def produce(channel, queue):
    while True:
        order = uuid.uuid4().hex
        message = aio_pika.Message(order.encode(), delivery_mode=aio_pika.DeliveryMode.PERSISTENT)
        try:
            await channel.default_exchange.publish(message, queue.name)
            print("sent", order)
        except aio_pika.exceptions.CONNECTION_EXCEPTIONS as error:
            print(f"could not publish: {error!r}")
        await asyncio.sleep(0.05)


async def process(message):
    async with message.process():
        print("received", message.body.decode())


async def consume(channel, queue):
    await channel.set_qos(prefetch_count=10)
    await queue.consume(process)
    await asyncio.Future()


async def main(work):
    async with await aio_pika.connect_robust(os.environ["AMQP_URL"]) as connection:
        channel = await connection.channel()
        await work(channel, await channel.declare_queue("orders", durable=True, arguments={"x-queue-type": "quorum"}))


asyncio.run(main({"producer": produce, "consumer": consume}[sys.argv[1]]))
