"""Chapter 1: node failure."""
