"""Renders verdict.html and the other HTML pages."""
