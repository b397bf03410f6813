"""The agreement file: a team's own objectives, time-limited deviations and queues that may lose messages."""
