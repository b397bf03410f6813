"""Judges what became of the messages: loss, duplicates, order and promotion."""
