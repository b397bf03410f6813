"""Decides whether a fault may be injected on the servers, and checks that they end as they began."""
