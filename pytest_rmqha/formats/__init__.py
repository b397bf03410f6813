"""Parses and edits the syntax of one program at a time. Nothing here knows a stack."""
