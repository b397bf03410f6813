"""Checks that run before anything starts, other than the rules: they compare hosts, or read a program's output."""
