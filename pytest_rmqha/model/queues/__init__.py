"""The user's queues as the broker reports them, how messages reach and leave them, and which to load. No I/O."""
