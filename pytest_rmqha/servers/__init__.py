"""Reads and tests delivered servers, over SSH and systemd. docs/servers.md states the safety rules."""
