"""Reads the inputs of a session, and works out its plan."""
