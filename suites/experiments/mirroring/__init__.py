"""Chapter 2: mirror synchronisation and promotion."""
