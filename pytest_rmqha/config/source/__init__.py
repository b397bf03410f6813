"""Configuration files as text, and positions in them."""
