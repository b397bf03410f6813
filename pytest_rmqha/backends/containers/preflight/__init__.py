"""Lets each program check its own files in a container, before the stack starts."""
