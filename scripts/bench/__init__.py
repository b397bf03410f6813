"""Benchmarks of the harness's overhead (``make bench``). Each module measures one thing."""
