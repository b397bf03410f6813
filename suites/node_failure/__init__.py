"""The loss of a broker: killed, stopped or frozen."""
