"""Rules for the brokers' settings and releases."""
