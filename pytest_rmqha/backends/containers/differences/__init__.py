"""Lists how a copy in containers differs from the user's system: what it assumes, replaces and lacks."""
