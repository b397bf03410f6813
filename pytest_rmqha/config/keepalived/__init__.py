"""Parses keepalived's configuration."""
