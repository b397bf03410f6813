"""Reads the files and facts of servers into a deployment folder, and checks such a folder for drift."""
