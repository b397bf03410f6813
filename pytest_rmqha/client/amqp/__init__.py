"""The publishers, consumers and other AMQP clients that the load client runs."""
