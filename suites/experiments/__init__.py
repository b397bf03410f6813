"""Experiments inject faults under load and return observations for the scenarios to judge."""
