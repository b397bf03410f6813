"""Turns Compose services into brokers and proxies, with their files."""
