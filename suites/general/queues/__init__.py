"""Experiments on the user's own queues, routes and shovels."""
