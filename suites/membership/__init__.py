"""The cluster's members, metadata and node types."""
