"""Reads, checks and diagnoses the user's configuration without starting anything."""
