"""Begins and ends a session: its images, its stack, signals and the result."""
