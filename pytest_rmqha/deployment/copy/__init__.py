"""Adapts the user's files so that they run in a copy, and records each change.

The run adapts to these production settings, here or as the stack starts:

- ``default_queue_type``, ``default_limits`` and ``default_policies`` do not apply to the run's own virtual hosts.
- ``vhost_max``, ``cluster_queue_limit`` and ``cluster_exchange_limit`` are raised. The user's objects must still fit
  the stated limit.
- Disabled management statistics are turned on, because the checks read them.
- For ``credential_validator``, the run's users are created with a password hash.
- For ``proxy_protocol``, ``accept-proxy`` and ``expect-proxy``, the test clients send the PROXY header.
- For ``verify_peer`` and ``verify required``, the copy also trusts a throw-away CA, which signs the test clients'
  certificate.
- For ``resolvers``, the balancer's host answers in place of each ``nameserver``.
"""
