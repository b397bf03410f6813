"""Turns a plan into lines of text, and decides nothing."""
