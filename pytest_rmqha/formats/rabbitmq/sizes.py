"""Reads the sizes in RabbitMQ's settings, such as its limits on memory and disk space."""

import re

_SIZE = re.compile(r"(\d+)\s*(?:([kmgtp])(i?b?))?")  # 512, 1g, 1gb, 1gi, 1gib
_SIZE_EXPONENTS = {"k": 1, "m": 2, "g": 3, "t": 4, "p": 5}


def parse_size(text: str) -> int | None:
    """Return bytes, as RabbitMQ reads a size: ``1GB`` is 1000 MB; ``1GiB`` and ``1G`` are 1024 MiB."""
    match = _SIZE.fullmatch(text.lower())
    if match is None:
        return None
    amount, prefix, unit = match.groups()
    if not prefix:
        return int(amount)
    base = 1000 if unit == "b" else 1024
    multiple: int = base ** _SIZE_EXPONENTS[prefix]
    return int(amount) * multiple
