"""Lists all that differs in effect between the deployed files and the tested ones."""
