"""Applies the rules' edits to a copy of the files, and finds what else they reach. A plan prints the result."""
