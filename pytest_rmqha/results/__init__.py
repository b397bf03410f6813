"""The results of a run as data. Wording belongs to ``report``."""
