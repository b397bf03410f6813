"""The sealed network of a copy: its hosts, addresses, packet filters and Toxiproxy."""
