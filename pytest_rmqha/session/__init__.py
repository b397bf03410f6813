"""The pytest-specific parts: markers, selection, fixtures, the live status line and the summary."""
