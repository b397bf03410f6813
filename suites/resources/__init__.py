"""Alarms, disks and heavy load."""
