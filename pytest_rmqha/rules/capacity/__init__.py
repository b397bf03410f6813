"""Reads from the files how many client connections a stack accepts while one broker is down.

Limits on open files, and the ``maxconn`` that HAProxy derives from them, are not read. Nor are HAProxy's options ``-n``
and ``-N``, its rules that reject connections, or the files of another proxy. With such a proxy, G24 can fail but cannot
pass. A lower limit for another port, for one virtual host or user, or with a balancer down is only stated, because the
agreement does not say which clients it would meet.
"""
