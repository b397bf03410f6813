"""Builds the containers of the brokers and balancers, with their files, certificates and disks."""
