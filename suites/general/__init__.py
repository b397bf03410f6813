"""The promises that any configuration must keep."""
