"""A pytest plugin that tests a RabbitMQ cluster behind HAProxy and keepalived by injecting faults.

pytest rewrites the assertions of a plugin's package, and warns if it was imported first, as ``rmqha`` must do. No
verdict here comes from an ``assert`` statement, so this word tells pytest that nothing is lost: PYTEST_DONT_REWRITE
"""
