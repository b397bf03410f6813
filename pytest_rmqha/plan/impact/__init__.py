"""Finds the areas that a change concerns in effect. What no list here places can affect any scenario."""
