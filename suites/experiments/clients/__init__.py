"""Chapter 8: clients."""
