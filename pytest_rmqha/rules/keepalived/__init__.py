"""Rules for keepalived's configuration."""
