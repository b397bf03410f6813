"""Chapter 3: network partitions."""
