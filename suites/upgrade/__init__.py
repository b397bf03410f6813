"""The rehearsal of an upgrade (``rmqha upgrade``)."""
