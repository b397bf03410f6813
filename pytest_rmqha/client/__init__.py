"""The load client, which runs in its own container, uses pika, and is controlled through JSON lines.

It also runs on a user's ``--client-host``. So it imports nothing from the rest of the package, and must work on Python
3.10, which has no StrEnum.
"""
