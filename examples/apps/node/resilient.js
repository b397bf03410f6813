// A work queue that survives fail-overs, with amqp-connection-manager. Run it with the argument producer or consumer.
const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const amqp = require('amqp-connection-manager');

const QUEUE = 'orders';

// Broker killed, cluster restarted, or down at the start: the manager reconnects and runs each channel's setup again.
const manager = amqp.connect(process.env.AMQP_URL, {
  // VIP holder killed: nothing closes the connection, so only a heartbeat reveals that it is dead.
  heartbeatIntervalInSeconds: 5,
  reconnectTimeInSeconds: 1,
  connectionOptions: { timeout: 5000, noDelay: true },
});
manager.on('disconnect', ({ err }) => console.log('disconnected:', err?.message));
manager.on('connectFailed', ({ err }) => console.log('could not connect:', err.message));

// Leader killed: the manager reopens a failed channel only on a new connection.
function reconnect(error) {
  console.log('reconnecting after', error.message);
  manager.connection?.close().catch(() => {});
}

function openChannel(subscribe) {
  const setup = async (channel) => {
    channel.on('error', reconnect);
    await channel.assertQueue(QUEUE, { durable: true, arguments: { 'x-queue-type': 'quorum' } });
    await subscribe?.(channel);
  };
  return manager.createChannel({ confirm: true, setup }).on('error', reconnect);
}

async function produce() {
  const channel = openChannel();
  let order = randomUUID();
  for (;;) {
    const pause = sleep(50);
    try {
      // Broker isolated or killed: this waits for the confirm. An order without one is published again.
      // Memory alarm: it keeps waiting on the same connection, so none pile up.
      await channel.sendToQueue(QUEUE, Buffer.from(order), { persistent: true });
      console.log('sent', order);
      order = randomUUID();
    } catch (error) {
      console.log('publishing again after', error.message);
    }
    await pause;
  }
}

function consume() {
  openChannel(async (channel) => {
    await channel.prefetch(10);
    await channel.consume(QUEUE, (message) => {
      if (message === null) return reconnect(new Error('the broker cancelled the consumer'));
      console.log('received', message.content.toString());
      channel.ack(message);
    });
  });
}

({ producer: produce, consumer: consume })[process.argv[2]]();
