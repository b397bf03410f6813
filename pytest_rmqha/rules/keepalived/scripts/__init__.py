"""Finds out what keepalived's check and notify scripts do."""
