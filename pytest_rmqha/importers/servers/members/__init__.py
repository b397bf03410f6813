"""Turns the servers' files into hosts, brokers and proxies, and checks them against each other."""
