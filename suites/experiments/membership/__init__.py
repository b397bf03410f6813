"""Chapter 5: membership, metadata and node types."""
