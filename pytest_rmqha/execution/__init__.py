"""Starts a stack and leases it to one scenario after another, with the safety checks of each, without pytest."""
