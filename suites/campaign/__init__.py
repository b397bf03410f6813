"""Random and replayed schedules of faults."""
