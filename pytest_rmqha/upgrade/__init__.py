"""The rehearsal of an upgrade: its steps, the questions for each version, and what the answers mean."""
