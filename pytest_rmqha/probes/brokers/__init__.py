"""Probes of brokers that leave, boot and rejoin."""
