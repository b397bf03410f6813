"""Judges outages: how long clients waited, and who held the VIP."""
