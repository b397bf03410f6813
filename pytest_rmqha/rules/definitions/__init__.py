"""Rules for the definitions: queues, policies, routes and users."""
