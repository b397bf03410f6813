"""Reads from the files how many client connections a stack accepts while one broker is down."""
