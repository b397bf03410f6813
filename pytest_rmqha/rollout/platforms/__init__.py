"""The commands with which an operator takes the steps of a rollout, for each kind of deployment."""
