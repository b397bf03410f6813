"""A pytest plugin that tests a RabbitMQ cluster behind HAProxy and keepalived by injecting faults.

Keep this module free of imports: the load client's container imports ``pytest_rmqha.client`` with only pika installed.
"""
