"""Chapter 0: promises that apply to any configuration."""
