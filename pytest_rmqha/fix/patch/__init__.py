"""Applies the rules' edits to a private copy of the files, and writes the difference as a patch."""
