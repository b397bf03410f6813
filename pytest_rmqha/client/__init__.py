"""The load client, which runs in its own container, uses pika, and is controlled through JSON lines."""
