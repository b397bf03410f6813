"""Puts a load on the queues during a power cut, and judges what has survived."""
