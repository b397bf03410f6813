"""Parses the stream proxies in nginx's configuration."""
