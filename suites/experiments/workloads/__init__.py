"""Workloads that several experiments share."""
