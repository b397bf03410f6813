"""Provides the hosts of a stack, as Docker containers or as servers over SSH, and the adapters to their programs."""
