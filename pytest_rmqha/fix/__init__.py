"""Corrects a private copy of the user's files with the rules' edits, and keeps those that runs have not refuted."""
