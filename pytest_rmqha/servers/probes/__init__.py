"""What the scenarios of the hosts use to wait for a server, and to judge it."""
