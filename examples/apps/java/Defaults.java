import com.rabbitmq.client.*;
import java.io.IOException;
import java.util.Map;
import java.util.UUID;

/** The work queue of the Java tutorial, with automatic recovery. Run it with the argument producer or consumer. */
public class Defaults {
    static final String QUEUE = "orders";

    public static void main(String[] arguments) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setUri(System.getenv("AMQP_URL"));
        Channel channel = factory.newConnection().createChannel();
        channel.queueDeclare(QUEUE, true, false, false, Map.of("x-queue-type", "quorum"));
        if (arguments[0].equals("producer")) {
            produce(channel);
        } else {
            consume(channel);
        }
    }

    static void produce(Channel channel) throws InterruptedException {
        while (true) {
            String order = UUID.randomUUID().toString();
            try {
                channel.basicPublish("", QUEUE, MessageProperties.PERSISTENT_TEXT_PLAIN, order.getBytes());
                System.out.println("sent " + order);
            } catch (IOException | AlreadyClosedException error) {
                System.out.println("could not publish: " + error);
            }
            Thread.sleep(50);
        }
    }

    static void consume(Channel channel) throws IOException, InterruptedException {
        channel.basicQos(10);
        channel.basicConsume(QUEUE, false, (tag, delivery) -> {
            System.out.println("received " + new String(delivery.getBody()));
            channel.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
        }, tag -> { });
        Thread.currentThread().join();
    }
}
