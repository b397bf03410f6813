"""Draws timelines and outages as static SVG."""
