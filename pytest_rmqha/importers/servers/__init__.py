"""Imports the configuration files of servers as a deployment."""
