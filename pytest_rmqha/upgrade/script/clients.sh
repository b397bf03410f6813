# The clients of the replaced queues must be disconnected from pause_clients until resume_clients.
pause_clients() {
  ask "Stop the publishers and consumers of these queues, including shovels:" "$QUEUE_CHANGES" \
    "A moved message keeps its routing key. It loses the name of its exchange, and its TTL starts again."
}

resume_clients() {
  ask "The messages have been moved and counted. Start the clients, which must declare and use the new queues:" \
    "$QUEUE_CHANGES"
}
