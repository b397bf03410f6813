"""Cut and slowed links between brokers."""
