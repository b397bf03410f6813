"""Derives the verdict, its causes and the exit code from a manifest."""
