"""Talks to the Docker engine and to Compose, and checks that the machine can run a stack."""
