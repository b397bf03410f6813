"""Finds out everything that a fault would reach on a server.

That includes what a restart would deploy or reset: an installed update, a plugin that was enabled offline, a limit that
was set with ``rabbitmqctl``, or a server's state that was set over HAProxy's socket. If systemd stops one program with
another, the fault has the footprints of both. Every fault that moves the VIP reaches whatever shares it. If a fault
stops most brokers, the run treats every broker as affected.
"""
