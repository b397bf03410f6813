"""The sealed network of a copy: its hosts, addresses, packet filters and Toxiproxy.

``hosts`` explains the hosts and the switch. A service joins its host's network namespace, so a stopped broker's address
refuses connections, as on a real host. The switch has no uplink unless the stack needs one, because the addresses may
be those of production.

- The *seal* is the check of interfaces, routes and rules before any member starts.
- A *link* is one direction between two brokers. A DNAT rule sends epmd's port and the distribution port to Toxiproxy,
  which runs on the switch.
- The *tunnel* is a relay on the switch, which carries pytest's connections over the standard streams of a Docker exec.
"""
