// The work queue of amqplib's tutorial, in a retry loop. Run it with the argument producer or consumer.
const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const amqp = require('amqplib');

const QUEUE = 'orders';

async function produce(channel) {
  for (;;) {
    const order = randomUUID();
    channel.sendToQueue(QUEUE, Buffer.from(order), { persistent: true });
    console.log('sent', order);
    await sleep(50);
  }
}

async function consume(channel) {
  await channel.prefetch(10);
  await channel.consume(QUEUE, (message) => {
    console.log('received', message.content.toString());
    channel.ack(message);
  });
  await new Promise((resolve) => channel.once('close', resolve));
}

async function main(work) {
  for (;;) {
    try {
      const connection = await amqp.connect(process.env.AMQP_URL);
      connection.on('error', (error) => console.log('connection failed:', error.message));
      const channel = await connection.createChannel();
      await channel.assertQueue(QUEUE, { durable: true, arguments: { 'x-queue-type': 'quorum' } });
      await work(channel);
    } catch (error) {
      console.log('reconnecting after', error.message);
    }
    await sleep(1000);
  }
}

main({ producer: produce, consumer: consume }[process.argv[2]]);
