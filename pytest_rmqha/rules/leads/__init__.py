"""Finds the lines that govern a broken link, for a failure that no rule explains."""
