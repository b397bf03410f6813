"""Compares the files under test with the deployed ones, by their effect."""
