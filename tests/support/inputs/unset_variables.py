"""Changes to ``balancer_pair`` whose haproxy.cfg then uses a variable that the folder does not set."""

from tests.support.inputs.balancer_pair import HAPROXY


def with_backend(name, port, line):
    """Return the change that adds a section, whose third line is ``line``. That is line 24 of the file."""
    servers = "".join(f"    server mq{number} mq{number}:{port} check\n" for number in (1, 2, 3))
    return (HAPROXY, "", f"listen {name}\n    bind :{port}\n    {line}\n    option httpchk\n{servers}")


CHECK_WITH_LOGIN = 'http-check send hdr Authorization "Basic ${LOGIN}"'
IN_MANAGEMENT_CHECK = with_backend("management", 15672, CHECK_WITH_LOGIN)
IN_AMQP_CHECK = (HAPROXY, "expect binary 01", 'expect binary "01${REST}"')
IN_LOG_FORMAT = (HAPROXY, "option redispatch", 'option redispatch\n    log-format "${SITE} %ci"')
