"""The rehearsal of an upgrade (R9). ``rehearsal`` has the experiment."""
