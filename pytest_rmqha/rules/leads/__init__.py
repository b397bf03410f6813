"""Finds the leads of a failure that no rule explains: the settings in which a stack differs from the reference."""
