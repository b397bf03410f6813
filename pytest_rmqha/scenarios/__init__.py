"""What a scenario is made of: its declaration, the catalogue, and the ``Stage`` on which it acts."""
