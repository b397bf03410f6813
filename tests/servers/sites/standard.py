"""The standard site: a tuned stack on Debian 12 that serves nothing else. The other sites are variations of it."""

BROKERS, BALANCERS, JUMP = ("mq1", "mq2", "mq3"), ("edge1", "edge2"), "jump"
HOSTS = (*BROKERS, *BALANCERS)
CLUSTER, COOKIE, PASSWORD = "orders-production", "COOKIE-OF-THE-IMITATION", "example-only-91c4"
RABBITMQ_CONF = """\
cluster_partition_handling = pause_minority
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = rabbit@mq1
cluster_formation.classic_config.nodes.2 = rabbit@mq2
cluster_formation.classic_config.nodes.3 = rabbit@mq3
heartbeat = 20
"""
HAPROXY_CFG = """\
global
    log /dev/log local0
    maxconn 4000
    user haproxy
    group haproxy
    stats socket /run/haproxy/admin.sock mode 660 level admin
defaults
    log global
    mode tcp
    option dontlognull
    option redispatch
    retries 3
    timeout connect 3s
    timeout check 2s
    timeout client 3m
    timeout server 3m
listen amqp
    bind *:5672
    bind *:5671 ssl crt /etc/ssl/private/edge.pem
    balance roundrobin
    option tcp-check
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
    default-server inter 1s fall 2 rise 2 on-marked-down shutdown-sessions
{servers}
frontend alive
    mode http
    bind 127.0.0.1:8405
    monitor-uri /alive
    monitor fail if {{ nbsrv(amqp) eq 0 }} {{ nbsrv(balancers) gt 0 }}
frontend has_brokers
    mode http
    bind *:8406
    monitor-uri /brokers
    monitor fail if {{ nbsrv(amqp) eq 0 }}
backend balancers
    mode http
    option httpchk GET /brokers
    default-server inter 500ms fall 1 rise 6
{balancers}
"""
KEEPALIVED_CONF = """\
global_defs {{
    enable_script_security
    script_user root
}}
vrrp_script haproxy {{
    script "/usr/local/sbin/check-haproxy.sh"
    interval 1
    timeout 2
    fall 2
    rise 2
}}
{instance}"""
UNICAST_INSTANCE = """\
vrrp_instance rabbitmq {{
    state BACKUP
    nopreempt
    interface eth0
    virtual_router_id 51
    priority {priority}
    advert_int 1
    garp_master_refresh 5
    unicast_src_ip {own}
    unicast_peer {{
        {peer}
    }}
    virtual_ipaddress {{
        {vip}/24
    }}
    track_script {{
        haproxy
    }}
}}
"""
CHECK_HAPROXY = "#!/bin/sh\nexec curl -fsS -o /dev/null -m 1 http://127.0.0.1:8405/alive\n"
# The image has RabbitMQ's package on every host, but only a broker would run Erlang's port mapper.
DISABLE_EPMD = "systemctl disable --now epmd.socket epmd.service"
PRIORITIES = {"edge1": 150, "edge2": 100}
PEERS = {"edge1": "edge2", "edge2": "edge1"}
QUEUE = {"vhost": "orders", "durable": True, "auto_delete": False}
DEFINITIONS = {
    "vhosts": [{"name": "orders"}],
    "users": [{"name": "orders-app", "password": PASSWORD, "tags": "management"}],
    "permissions": [{"user": "orders-app", "vhost": "orders", "configure": ".*", "write": ".*", "read": ".*"}],
    "policies": [{"vhost": "orders", "name": "work", "pattern": "^work", "definition": {"delivery-limit": 50}}],
    "exchanges": [{**QUEUE, "name": "orders", "type": "topic", "arguments": {}}],
    "queues": [{**QUEUE, "name": name, "arguments": {"x-queue-type": "quorum"}} for name in ("work.a", "work.b")],
    "bindings": [
        {"vhost": "orders", "source": "orders", "destination": "work.a", "destination_type": "queue"}
        | {"routing_key": "order.*", "arguments": {}}
    ],
}


class Site:
    """What is installed on the hosts. The methods take the ``Servers`` that are being started."""

    name = "standard"
    series = "3.10"
    suite = "bookworm"
    dockerfiles = ("Dockerfile",)  # each builds on the previous one
    cluster = CLUSTER  # the name to pass to --confirm
    hosts = HOSTS
    amqp_port = 5672  # of the brokers; the balancers always offer 5672
    needs_multicast = False
    definitions = DEFINITIONS

    def extend_image(self, engine, image):
        """Return the image of the hosts, given the one that the Dockerfiles have built."""
        return image

    def list_files(self, servers, host):
        """Return the text of each file that the host has before its first boot."""
        if host in BROKERS:
            return self.list_broker_files()
        if host in BALANCERS:
            return self.list_balancer_files(servers, host)
        return {}

    def list_broker_files(self):
        return {
            "/etc/rabbitmq/rabbitmq.conf": f"cluster_name = {self.cluster}\n{RABBITMQ_CONF}",
            "/etc/rabbitmq/advanced.config": "[{kernel, [{net_ticktime, 8}]}].\n",
            "/etc/rabbitmq/enabled_plugins": "[rabbitmq_management].\n",
        }

    def list_balancer_files(self, servers, host):
        brokers = [f"    server {name} {servers.addresses[name]}:{self.amqp_port} check" for name in BROKERS]
        balancers = [f"    server {name} {servers.addresses[name]}:8406 check" for name in BALANCERS]
        instance = self.render_vrrp_instance(servers, host)
        return {
            "/etc/haproxy/haproxy.cfg": HAPROXY_CFG.format(servers="\n".join(brokers), balancers="\n".join(balancers)),
            "/etc/keepalived/keepalived.conf": KEEPALIVED_CONF.format(instance=instance),
            "/usr/local/sbin/check-haproxy.sh": CHECK_HAPROXY,
            # Debian's own unit has no restart policy.
            "/etc/systemd/system/keepalived.service.d/restart.conf": "[Service]\nRestart=on-failure\n",
        }

    def render_vrrp_instance(self, servers, host):
        return UNICAST_INSTANCE.format(
            priority=PRIORITIES[host], own=servers.addresses[host], peer=servers.addresses[PEERS[host]], vip=servers.vip
        )

    def prepare(self, servers, host):
        """Set up a host that has booted, before RabbitMQ, HAProxy or keepalived starts on it."""

    def finish(self, servers):
        """Complete the site once the cluster has its definitions."""
        servers.run("mq1", "rabbitmqctl delete_user guest")
