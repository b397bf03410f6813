"""Judges what the programs themselves reported: logs, crashes, ignored settings and certificates."""
