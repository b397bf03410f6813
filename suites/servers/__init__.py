"""The hosts of delivered servers (``rmqha accept``)."""
