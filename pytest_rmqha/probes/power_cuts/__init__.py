"""Cuts the power under load, and judges what has survived."""
