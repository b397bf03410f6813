"""The table of breaking changes in RabbitMQ's release notes, from 3.9.0 to 4.4.2.

It has the changes that the notes mark as breaking, and others that can break a client or a script. The required Erlang
versions and patch releases are in ``releases``. The Chinese texts are in ``report.locales.breaking_changes_zh``.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from pytest_rmqha.model.releases import ERLANG_SOURCE


class RehearsalCheck(StrEnum):
    """A part of the rehearsal that makes a finding of a breaking change. The values are stored."""

    FILES = "files"
    FEATURE_FLAGS = "feature_flags"
    STORE = "store"
    POLICIES = "policies"
    DECLARATIONS = "declarations"
    DELIVERY_LIMITS = "delivery_limits"

    @property
    def is_partial(self) -> bool:
        """Whether the check misses the queues that only clients declare."""
        return self in (RehearsalCheck.DECLARATIONS, RehearsalCheck.DELIVERY_LIMITS)


@dataclass(frozen=True, kw_only=True)
class BreakingChange:
    """One change.

    ``plugin``, ``setting`` and ``queue_type`` are regular expressions for what a deployment's files mention if the
    change concerns it. A change has at most one of them. Without any, it depends on clients, which are never known.
    """

    key: str
    version: str
    """The release whose notes announce it."""
    text: str
    repeated_in: tuple[str, ...] = ()
    """The later releases that bring it as well."""
    comes_with_khepri: bool = False
    """Whether the migration to Khepri brings it, rather than a release."""
    needs_packages: bool = False
    """Whether it spares the brokers that run from images."""
    needs_community_plugins: bool = False
    plugin: str = ""
    setting: str = ""
    refused_value: str = ".*"
    """With the check of the files, a regular expression for the values of ``setting`` that stop a boot."""
    queue_type: str = ""
    check: RehearsalCheck | None = None
    source: str = ""
    """The address of its source, if that is not the release notes."""


AMQP_1_0 = "amqp1_0"
QUORUM = "quorum|ha-mode"
"""Mirrored queues count, because quorum queues will replace them."""
QUEUE_LOCATION = "https://github.com/rabbitmq/rabbitmq-server/blob/v4.0.1/deps/rabbit/src/rabbit_queue_location.erl"
DEFAULTS_OF_4_4_1 = "https://github.com/rabbitmq/rabbitmq-server/blob/v4.4.1/deps/rabbit/Makefile"

BREAKING_CHANGES = (
    BreakingChange(
        key="startup_delay_ignored",
        version="3.9.0",
        text="The random start-up delay has no effect; a lock orders the formation of a cluster.",
        setting="randomized_startup_delay",
    ),
    BreakingChange(
        key="lager_removed",
        version="3.9.0",
        text="The logging library Lager is gone. Replace its settings with log.* keys.",
        setting=r"\blager\b",
    ),
    BreakingChange(
        key="single_hash_binding",
        version="3.9.21",
        text="A consistent hash exchange uses only its first binding to each destination.",
        repeated_in=("3.10.6",),
        plugin="consistent.hash",
    ),
    BreakingChange(
        key="requeue_at_back",
        version="3.10.0",
        text="A quorum queue without a delivery limit puts requeued messages last. Check consumers that need order.",
        queue_type=QUORUM,
    ),
    BreakingChange(
        key="idle_since_format",
        version="3.10.0",
        text="The HTTP API writes idle_since in RFC 3339 format, and two classic queue metrics are gone.",
    ),
    BreakingChange(
        key="required_flags",
        version="3.11.0",
        text="A broker does not start while a feature flag that it requires is disabled.",
        repeated_in=("3.12.0", "4.0.1", "4.3.0"),
        check=RehearsalCheck.FEATURE_FLAGS,
    ),
    BreakingChange(
        key="port_limit",
        version="3.11.0",
        text="A broker has at most 65,536 connections and open files, unless you raise ERL_MAX_PORTS.",
    ),
    BreakingChange(
        key="lazy_mode_ignored",
        version="3.12.0",
        text="Classic queues ignore the lazy mode, and all keep few messages in memory. Check the disks' load.",
    ),
    BreakingChange(
        key="first_delivery_count",
        version="3.12.0",
        text="The first delivery from a quorum queue has no x-delivery-count header. Check consumers that read it.",
        queue_type=QUORUM,
    ),
    BreakingChange(
        key="native_mqtt",
        version="3.12.0",
        text="MQTT clients have no channel metrics, and their messages have no x-mqtt-dup header.",
        plugin="mqtt",
    ),
    BreakingChange(
        key="uaa_settings",
        version="3.12.0",
        text="The settings management.enable_uaa and management.uaa_* are gone.",
        setting="enable_uaa|uaa_(client|location)",
        check=RehearsalCheck.FILES,
    ),
    BreakingChange(
        key="tls_peer_verification",
        version="3.12.0",
        text="From Erlang 26, shovels, federation links and LDAP verify their TLS peers. Check their certificates.",
        repeated_in=("3.13.0", "4.0.1"),
        plugin="shovel|federation|ldap",
        source=ERLANG_SOURCE,
    ),
    BreakingChange(
        key="stomp_frame_size",
        version="3.12.2",
        text="STOMP frames above 4 MiB are refused by default.",
        plugin="stomp",
    ),
    BreakingChange(
        key="shovel_properties",
        version="3.12.11",
        text="Shovels between AMQP 1.0 and 0-9-1 convert properties differently, including the priority.",
        plugin="shovel",
    ),
    BreakingChange(
        key="queue_api_fields",
        version="3.13.0",
        text="GET /api/queues returns fewer fields. Check the tools that read it.",
    ),
    BreakingChange(
        key="mqtt_subscription_ttl",
        version="3.13.0",
        text="mqtt.max_session_expiry_interval_seconds replaces mqtt.subscription_ttl, which was in milliseconds.",
        setting="subscription_ttl",
        check=RehearsalCheck.FILES,
    ),
    BreakingChange(
        key="inert_commands",
        version="3.13.0",
        text=(
            "rabbitmqctl node_health_check, rename_cluster_node and update_cluster_nodes do nothing. Check your "
            "probes and scripts."
        ),
    ),
    BreakingChange(
        key="opensuse_package",
        version="3.13.0",
        text="This release has no package for openSUSE Leap.",
        needs_packages=True,
    ),
    BreakingChange(
        key="mirroring_removed",
        version="4.0.1",
        text="Classic queues are not mirrored any more, whatever their policies say.",
        check=RehearsalCheck.POLICIES,
    ),
    BreakingChange(
        key="experimental_khepri",
        version="4.0.1",
        text="A cluster that has enabled Khepri on 3.13 cannot be upgraded in place.",
        check=RehearsalCheck.STORE,
    ),
    BreakingChange(
        key="default_delivery_limit",
        version="4.0.1",
        text="By default, a quorum queue drops or dead-letters a message after 20 redeliveries.",
        queue_type=QUORUM,
        check=RehearsalCheck.DELIVERY_LIMITS,
    ),
    BreakingChange(
        key="x_death_ignored",
        version="4.0.1",
        text="The count in x-death does not grow across republishing. Retry loops need a header of their own.",
    ),
    BreakingChange(
        key="message_size",
        version="4.0.1",
        text="The default max_message_size falls from 128 MiB to 16 MiB. Check your largest messages.",
    ),
    BreakingChange(
        key="classic_version_setting",
        version="4.0.1",
        text="A broker does not start with classic_queue.default_version = 1.",
        setting="classic_queue.default_version",
        refused_value="1",
        check=RehearsalCheck.FILES,
    ),
    BreakingChange(
        key="startup_delay_removed",
        version="4.0.1",
        text="The settings cluster_formation.randomized_startup_delay_range.* are gone.",
        setting="randomized_startup_delay",
        check=RehearsalCheck.FILES,
    ),
    BreakingChange(
        key="master_locator_setting",
        version="4.0.1",
        text="The setting queue_master_locator has no effect. Its successor is queue_leader_locator.",
        setting="queue_master_locator",
        source=QUEUE_LOCATION,
    ),
    BreakingChange(
        key="io_metrics",
        version="4.0.1",
        text="Some metrics of disk I/O are gone. Take them from the operating system instead.",
    ),
    BreakingChange(
        key="anonymous_login",
        version="4.0.1",
        text="MQTT and AMQP 1.0 clients without credentials log in as anonymous_login_user, not as the plugin's user.",
        plugin="mqtt|amqp1_0",
    ),
    BreakingChange(
        key="amqp10_validation",
        version="4.0.1",
        text="AMQP 1.0 uses the broker's default_vhost, and requires a body and annotation keys that begin with x-.",
        plugin=AMQP_1_0,
    ),
    BreakingChange(
        key="amqp10_shovels",
        version="4.0.1",
        text="A shovel that connects to this cluster over AMQP 1.0 must run on RabbitMQ 3.13.7 or later.",
        plugin=AMQP_1_0,
    ),
    BreakingChange(
        key="stream_retention_command",
        version="4.0.7",
        text="rabbitmq-streams set_stream_retention_policy does nothing. Set the retention in a policy.",
        queue_type=r"\bstream\b",
    ),
    BreakingChange(
        key="frame_max",
        version="4.1.0",
        text="Clients with a frame_max below 8192 cannot connect, such as Node.js amqplib before 0.10.7.",
    ),
    BreakingChange(
        key="aliveness_test",
        version="4.1.0",
        text="GET /api/aliveness-test checks nothing. Move your probes to /api/health/checks/*.",
    ),
    BreakingChange(
        key="force_reset",
        version="4.1.0",
        text="rabbitmqctl force_reset is deprecated, and does not work on Khepri. Check your recovery procedures.",
    ),
    BreakingChange(
        key="mqtt_packet_size",
        version="4.1.0",
        text="The default limit of an MQTT packet falls from 256 MiB to 16 MiB.",
        plugin="mqtt",
    ),
    BreakingChange(
        key="etcd_tls_settings",
        version="4.1.0",
        text="Peer discovery with etcd has lost the TLS options fail_if_no_peer_cert, dh and dhfile.",
        setting=r"etcd\.ssl_options\.(fail_if_no_peer_cert|dh)",
        check=RehearsalCheck.FILES,
    ),
    BreakingChange(
        key="oauth_defaults",
        version="4.1.0",
        text="The OAuth 2 plugin has lost defaults on which Microsoft Entra and Auth0 relied. Test the login.",
        plugin="oauth2",
    ),
    BreakingChange(
        key="amqp10_erlang_client",
        version="4.1.0",
        text="This release of the Erlang client for AMQP 1.0 declares only durable objects.",
        plugin=AMQP_1_0,
    ),
    BreakingChange(
        key="amqp10_durable",
        version="4.2.0",
        text="An AMQP 1.0 message without a header section is not durable. Check that publishers set durable.",
        plugin=AMQP_1_0,
    ),
    BreakingChange(
        key="direct_reply_return",
        version="4.2.0",
        text="A mandatory reply over Direct Reply-To is not returned if the requester has gone.",
    ),
    BreakingChange(
        key="cacerts_settings",
        version="4.2.0",
        text="The settings *.cacerts are gone; cacertfile remains.",
        setting=r"\.cacerts\b",
        check=RehearsalCheck.FILES,
    ),
    BreakingChange(
        key="raft_metrics",
        version="4.2.0",
        text=(
            "Prometheus metrics in rabbitmq_raft_* and rabbitmq_detailed_raft_* are renamed or gone. Check "
            "dashboards and alerts."
        ),
    ),
    BreakingChange(
        key="khepri_visibility",
        version="3.13.0",
        text=(
            "On Khepri, a new binding can reach other brokers a moment late. Check clients that publish to it at "
            "once over another connection."
        ),
        comes_with_khepri=True,
    ),
    BreakingChange(
        key="khepri_majority",
        version="4.3.0",
        text="On Khepri, the cluster needs a majority of its brokers. Check procedures that stop several.",
        comes_with_khepri=True,
    ),
    BreakingChange(
        key="mnesia_plugins",
        version="4.3.0",
        text="Mnesia is gone, which breaks the community plugins that store data in it.",
        needs_community_plugins=True,
    ),
    BreakingChange(
        key="partition_handling",
        version="4.3.0",
        text="cluster_partition_handling has no effect. Remove it once the upgrade is complete.",
        setting="cluster_partition_handling",
    ),
    BreakingChange(
        key="ram_nodes",
        version="4.3.0",
        text="RAM nodes are not supported any more.",
        setting=r"\bram\b",
    ),
    BreakingChange(
        key="transient_queues",
        version="4.3.0",
        text="By default, clients cannot declare a queue that is neither durable nor exclusive.",
        check=RehearsalCheck.DECLARATIONS,
    ),
    BreakingChange(
        key="queue_arguments",
        version="4.3.0",
        text="Declarations with x-queue-master-locator, x-queue-mode or x-queue-version 1 may be refused.",
        check=RehearsalCheck.DECLARATIONS,
    ),
    BreakingChange(
        key="global_prefetch",
        version="4.3.0",
        text="By default, a global prefetch applies to each consumer instead of the whole channel.",
    ),
    BreakingChange(
        key="consumer_timeout",
        version="4.3.0",
        text="Classic queues and streams have no consumer timeout, so a stuck consumer keeps its messages.",
    ),
    BreakingChange(
        key="nack_not_counted",
        version="4.3.0",
        text="basic.nack does not count towards a quorum queue's delivery limit, so a message can loop forever.",
        queue_type=QUORUM,
    ),
    BreakingChange(
        key="strict_priorities",
        version="4.3.0",
        text="Quorum queues deliver strictly by priority, so messages with a low one can starve.",
        queue_type=QUORUM,
    ),
    BreakingChange(
        key="direct_reply_binding",
        version="4.3.0",
        text="A binding to a Direct Reply-To queue is refused instead of being ignored.",
    ),
    BreakingChange(
        key="removed_endpoints",
        version="4.3.0",
        text="Brokers no longer serve the download of rabbitmqadmin v1, or GET /api/auth. Check your scripts.",
    ),
    BreakingChange(
        key="policymaker_tag",
        version="4.3.0",
        text="Deleting a shovel or restarting a federation link over HTTP needs the policymaker tag.",
        plugin="(shovel|federation)_management",
    ),
    BreakingChange(
        key="stomp_exclusive_queues",
        version="4.3.0",
        text="Some STOMP subscriptions get exclusive queues instead of transient ones. Check clients that share one.",
        plugin="stomp",
    ),
    BreakingChange(
        key="amqp10_addresses",
        version="4.3.0",
        text="By default, AMQP 1.0 clients cannot use addresses of version 1, or rely on amqp_filter_set_bug.",
        plugin=AMQP_1_0,
    ),
    BreakingChange(
        key="amqp10_restart",
        version="4.3.0",
        text=(
            "A cluster that has served AMQP 1.0 since 3.13 needs a rolling restart after the flag rabbitmq_4.0.0 is "
            "enabled, and before 4.3. Check that the runbook has it."
        ),
        plugin=AMQP_1_0,
    ),
    BreakingChange(
        key="old_amqp10_sections",
        version="4.4.0",
        text=(
            "AMQP 1.0 messages that 3.13 or earlier has stored lose their properties and annotations, which arrive as "
            "plain headers. Consume them before the upgrade."
        ),
        plugin=AMQP_1_0,
    ),
    BreakingChange(
        key="old_stream_properties",
        version="4.4.0",
        text="Stream entries that 3.13 or earlier has written are read without delivery mode, priority and expiration.",
        queue_type=r"\bstream\b",
    ),
    BreakingChange(
        key="oauth_discovery",
        version="4.4.0",
        text=(
            "OAuth 2 discovery fails if the provider has an endpoint without HTTPS, or an issuer that does not match "
            "its address, as UAA has. Test the login, and see the settings auth_oauth2.discovery.verify_*."
        ),
        plugin="oauth2",
    ),
    BreakingChange(
        key="hash_password_endpoint",
        version="4.4.0",
        text="POST /api/auth/hash_password replaces the GET request. Check your scripts.",
    ),
    BreakingChange(
        key="topic_wildcards",
        version="4.3.5",
        text="A binding key of a topic exchange may have at most two # wildcards. Check the bindings of your clients.",
    ),
    BreakingChange(
        key="passive_declarations",
        version="4.2.6",
        repeated_in=("4.3.0",),
        text="A passive declaration needs a permission on its queue or exchange. Check clients that only probe one.",
    ),
    BreakingChange(
        key="classic_store_format",
        version="4.4.0",
        text="Classic queues write files that earlier releases cannot read, so only a backup leads back.",
    ),
    BreakingChange(
        key="shovel_rejections",
        version="4.3.7",
        text=(
            "A message that a shovel's destination rejects counts towards the delivery limit of a quorum queue at the "
            "source, which then drops or dead-letters it. Check that the source has a dead-letter route."
        ),
        plugin="shovel",
    ),
    BreakingChange(
        key="json_content_type",
        version="4.3.8",
        repeated_in=("4.4.1",),
        text="An HTTP API request with a JSON body needs the content type application/json. Check scripts and probes.",
    ),
    BreakingChange(
        key="parameter_endpoints",
        version="4.3.8",
        repeated_in=("4.4.1",),
        text="Some HTTP API endpoints for runtime parameters need the tag administrator in place of policymaker.",
    ),
    BreakingChange(
        key="http_publish_alarm",
        version="4.3.8",
        repeated_in=("4.4.1",),
        text="The HTTP API refuses to publish a message during a memory or disk alarm.",
    ),
    BreakingChange(
        key="http_get_limit",
        version="4.3.8",
        repeated_in=("4.4.1",),
        text="By default, one request to the HTTP API gets at most 1,000 messages and 64 MiB from a queue.",
    ),
    BreakingChange(
        key="direct_uri_password",
        version="4.3.8",
        repeated_in=("4.4.1",),
        text="A shovel's direct URI needs a password or a token, unless an administrator declares the shovel.",
        plugin="shovel",
    ),
    BreakingChange(
        key="mqtt_packet_counts",
        version="4.3.8",
        repeated_in=("4.4.1",),
        text="By default, an MQTT packet may have at most 512 topic filters and 512 user properties.",
        plugin="mqtt",
    ),
    BreakingChange(
        key="stomp_login_headers",
        version="4.3.8",
        repeated_in=("4.4.1",),
        text="A STOMP CONNECT frame without login or passcode is refused early. Test the clients that omit them.",
        plugin="stomp",
    ),
    BreakingChange(
        key="event_parameter_values",
        version="4.3.8",
        repeated_in=("4.4.1",),
        text="By default, the events of the event exchange omit the values of runtime parameters.",
        plugin="event_exchange",
    ),
    BreakingChange(
        key="permissions_close_connections",
        version="4.3.9",
        repeated_in=("4.4.2",),
        text="Any change of a user's permissions in a virtual host closes its connections to that virtual host.",
    ),
    BreakingChange(
        key="fewer_channels",
        version="4.4.1",
        text="By default, a connection may have 256 channels in place of 2,047. Check channel_max.",
        source=DEFAULTS_OF_4_4_1,
    ),
)
