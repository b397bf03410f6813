"""What a client can rely on, and what it must handle itself."""
