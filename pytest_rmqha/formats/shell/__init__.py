"""Parses shell scripts, without running them."""
