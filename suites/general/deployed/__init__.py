"""Tries on the broker what the clients of the deployed files do: the keys that they publish, and their rights."""
