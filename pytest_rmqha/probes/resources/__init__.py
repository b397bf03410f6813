"""Probes of the brokers' alarms and disks."""
