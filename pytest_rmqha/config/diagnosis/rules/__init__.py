"""The diagnosis rules, by program."""
