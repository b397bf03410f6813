"""The ``Deployment``: a user's hosts and their configuration files, whichever importer has read them."""
