# The clients of the replaced queues must be disconnected from pause_clients until resume_clients.
pause_clients() {
  ask "Stop the publishers and consumers of these queues, including shovels:" "$QUEUE_CHANGES" \
    "Moved messages lose their exchange and routing key. If consumers need those, let them empty the queues first."
}

resume_clients() {
  ask "The messages have arrived. Start the clients, which must declare and use the new queues:" "$QUEUE_CHANGES"
}
