"""The user's application under faults."""
