"""Rules for any file: its characters, its structure, and text that the program ignores."""
