"""Upgrades a copy in containers, and restores its export into a new broker."""
