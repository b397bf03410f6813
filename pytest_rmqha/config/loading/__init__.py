"""Assigns the files of a configuration folder to the hosts."""
