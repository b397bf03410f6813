"""Observations that several experiments share."""
