"""Lists how a copy in containers differs from the user's system: what it assumes, replaces and lacks.

Beside the differences in docs/copy.md, a copy has these minor ones:

- Erlang's schedulers are not bound to cores.
- The brokers log to the console, unless their start script reads the log file.
- Brokers that join by a script are first started one after another.
- The name of a service that the copy leaves out resolves for a balancer, but leads nowhere.
- HAProxy's ``quiet`` is left out, so that its errors can be read.
- HAProxy gets OpenSSL's default ciphers for Red Hat's ``PROFILE=SYSTEM``, and its built-in error page for an
  ``errorfile`` that is not in the folder.
- keepalived 2.3 runs the commands in /bin and /sbin from /usr, because it refuses a path through those links.
- keepalived's routes through a router are left out, because all hosts are on one link.
"""
