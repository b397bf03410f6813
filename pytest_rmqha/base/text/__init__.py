"""Formats text for people: advice, locations in files, paths, escaping and layout."""
