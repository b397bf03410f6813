"""Puts the user's own queues under load during a scenario, and accounts for their messages."""
