"""The back end for delivered servers, over SSH and systemd. docs/servers.md states its safety rules."""
