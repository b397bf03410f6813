"""What the back ends for containers and for servers both use."""
