"""Formats the result of ``rmqha fix`` for the terminal."""
