"""Masks passwords and other secrets in all output, by the keyword before them and by their value."""
