"""Words the rehearsal of an upgrade."""
