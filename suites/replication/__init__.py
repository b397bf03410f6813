"""How replicas are placed, catch up and are promoted."""
