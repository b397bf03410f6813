"""Rehearses an upgrade on the copy: runs upgrade.sh under load, and judges each step. Begin with ``engine``."""
