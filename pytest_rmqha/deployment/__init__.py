"""Turns a folder as its owners keep it into hosts, services and an entry point, without Docker."""
