"""Importers that turn a user's input, such as a Compose project or files from servers, into a ``Deployment``."""
