"""Recognises inputs that cannot be imported, and says what to do instead."""
