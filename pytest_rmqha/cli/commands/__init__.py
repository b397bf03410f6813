"""The subcommands of ``rmqha``, each with its arguments and help."""
