"""Runs pytest in a container for ``rmqha run``, on engines whose containers this machine cannot reach."""
