"""Parses and lints the files of RabbitMQ, HAProxy and keepalived and the agreement, and finds the line to blame."""
