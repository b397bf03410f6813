"""Small programs that share the load client's image: a relay, a name server and a helper for disks."""
