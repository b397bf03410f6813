"""Provides the hosts of a stack as Docker containers, and what another back end shares with them."""
