"""Changes configuration files in place, and keeps their comments, layout, encoding and line endings."""
