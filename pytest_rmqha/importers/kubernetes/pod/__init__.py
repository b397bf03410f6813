"""Finds the files, variables and commands with which a broker's pod starts."""
