"""Parses Erlang terms, as in advanced.config."""
