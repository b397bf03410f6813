"""The subcommands of ``rmqha``. Each module has ``add(subparsers)`` and a function that returns the exit code."""
