"""Rules for HAProxy's configuration."""
