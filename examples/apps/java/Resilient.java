import com.rabbitmq.client.*;
import java.io.IOException;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;

/** A work queue that survives fail-overs. Run it with the argument producer or consumer. */
public class Resilient {
    static final String QUEUE = "orders";
    static String order = UUID.randomUUID().toString();

    public static void main(String[] arguments) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setUri(System.getenv("AMQP_URL"));
        // VIP holder killed: nothing closes the connection, so only a heartbeat reveals that it is dead.
        factory.setRequestedHeartbeat(5);
        factory.setConnectionTimeout(3000);
        factory.setHandshakeTimeout(5000);
        // Automatic recovery covers neither the first connection, nor a closed channel, nor a cancelled consumer.
        factory.setAutomaticRecoveryEnabled(false);

        // Broker or leader killed, cluster restarted, or down at the start: connect, declare and subscribe again.
        while (true) {
            Connection connection = null;
            try {
                connection = factory.newConnection();
                Channel channel = connection.createChannel();
                channel.queueDeclare(QUEUE, true, false, false, Map.of("x-queue-type", "quorum"));
                if (arguments[0].equals("producer")) {
                    produce(channel);
                } else {
                    consume(channel);
                }
            } catch (IOException | TimeoutException | ShutdownSignalException error) {
                System.out.println("reconnecting after " + (error.getCause() == null ? error : error.getCause()));
            } finally {
                if (connection != null) {
                    connection.abort(1000);
                }
            }
            Thread.sleep(1000);
        }
    }

    static void produce(Channel channel) throws IOException, InterruptedException {
        // Broker isolated or killed: an order is sent once it is confirmed. Otherwise it is published again.
        channel.confirmSelect();
        while (true) {
            long due = System.nanoTime() + 50_000_000;
            channel.basicPublish("", QUEUE, MessageProperties.PERSISTENT_TEXT_PLAIN, order.getBytes());
            // Memory alarm: no timeout. A blocked broker does not notice a closed connection, so they would pile up.
            channel.waitForConfirmsOrDie();
            System.out.println("sent " + order);
            order = UUID.randomUUID().toString();
            Thread.sleep(Math.max(0, (due - System.nanoTime()) / 1_000_000));
        }
    }

    static void consume(Channel channel) throws IOException {
        CompletableFuture<String> ended = new CompletableFuture<>();
        channel.addShutdownListener(signal -> ended.complete(signal.getMessage()));
        channel.basicQos(10);
        channel.basicConsume(QUEUE, false, (tag, delivery) -> {
            System.out.println("received " + new String(delivery.getBody()));
            channel.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
        }, (CancelCallback) tag -> ended.complete("the broker cancelled the consumer"));
        throw new IOException(ended.join());
    }
}
