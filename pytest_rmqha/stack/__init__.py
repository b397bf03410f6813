"""Queries and operates a running stack: its brokers, balancers, VIP, links, applications and steady state."""
