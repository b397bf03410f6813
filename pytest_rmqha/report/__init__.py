"""Formats results for people and pipelines."""
