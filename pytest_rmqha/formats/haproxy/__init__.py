"""Parses HAProxy's configuration."""
