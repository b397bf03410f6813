"""The subcommands of ``rmqha``, with their arguments and help."""
