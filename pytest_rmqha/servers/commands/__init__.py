"""The subcommands of ``rmqha`` that reach servers."""
