"""Runs the user's application against a copy, and checks that it recovers.

``stack/applications`` belongs to this feature too. It keeps its place because the manual names it.
"""
