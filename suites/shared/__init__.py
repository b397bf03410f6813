"""The waits, probes and loads that several subjects need."""
