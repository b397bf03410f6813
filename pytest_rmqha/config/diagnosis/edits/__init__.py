"""The edits of the rules, in one module for each kind of file."""
