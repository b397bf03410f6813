"""Defines what a rule is, and applies the rules to a deployment's files."""
