"""Decides which tests a session runs, in which order, and on which shard."""
