"""Campaigns: schedules of faults that are drawn at random, read from a file, judged and shrunk."""
