"""Reads what is in effect in a stack as flat settings, and compares two lists of them.

Comments, layout, units and an order without meaning are left out by the readers, so the comparison knows no program.
"""
