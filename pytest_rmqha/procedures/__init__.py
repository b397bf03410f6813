"""Plans and analyses what takes many steps: a rollout, an upgrade with its runbook, and a campaign of faults."""
