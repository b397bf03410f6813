"""Chapter 6: planned maintenance."""
