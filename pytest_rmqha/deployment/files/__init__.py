"""Finds the files of a configuration folder, and assigns them to the hosts."""
