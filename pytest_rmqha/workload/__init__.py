"""Directs the load client for a scenario, and records what it published and received as a history."""
