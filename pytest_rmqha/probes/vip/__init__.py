"""Probes of keepalived and of the VIP's moves."""
