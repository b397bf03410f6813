"""Collects the edits that the search keeps, and writes them as a patch."""
