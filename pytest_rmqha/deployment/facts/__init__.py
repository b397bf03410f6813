"""Answers questions that need several files, such as where a port leads or how long a failover takes."""
