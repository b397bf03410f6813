"""Changes a running copy as an operator would: a rollout, an upgrade and a restore."""
