"""Probes of queues under a fault: their leaders, replicas and messages."""
