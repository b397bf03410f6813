"""What a change of the definitions takes from clients: logins, rights, routes and the protection of messages."""
