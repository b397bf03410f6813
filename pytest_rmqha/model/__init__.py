"""Frozen data without I/O: topologies, time objectives, queues, and the facts of each RabbitMQ release series."""
