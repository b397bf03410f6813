"""The agreement file: a team's own objectives and load, time-limited deviations and queues that may lose messages."""
