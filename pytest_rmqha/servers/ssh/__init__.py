"""Runs commands and reads files on a server over SSH."""
