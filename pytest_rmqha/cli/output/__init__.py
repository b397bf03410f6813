"""What ``rmqha verify``, ``upgrade`` and ``accept`` print in place of pytest's own output."""
