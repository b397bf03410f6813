"""The Chinese texts of ``model.releases.breaking_changes``, by key."""

from __future__ import annotations

from collections.abc import Mapping

TEXTS: Mapping[str, str] = {
    "startup_delay_ignored": "随机启动延迟不再生效；集群的组建改由锁来排序。",
    "lager_removed": "日志库 Lager 已移除。请用 log.* 配置项替换其设置。",
    "single_hash_binding": "一致性哈希交换机对每个目标只使用第一个绑定。",
    "requeue_at_back": "未设投递上限的仲裁队列会把重新入队的消息排到队尾。请检查依赖顺序的消费者。",
    "idle_since_format": "HTTP API 以 RFC 3339 格式输出 idle_since，另有两项经典队列指标被移除。",
    "required_flags": "必需的功能标志未启用时，节点无法启动。",
    "port_limit": "除非调高 ERL_MAX_PORTS，否则每个节点最多有 65,536 个连接和打开的文件。",
    "lazy_mode_ignored": "经典队列忽略 lazy 模式，且都只在内存中保留少量消息。请检查磁盘负载。",
    "first_delivery_count": "仲裁队列的首次投递不带 x-delivery-count 头。请检查读取该头的消费者。",
    "native_mqtt": "MQTT 客户端不再有通道指标，其消息也不再带 x-mqtt-dup 头。",
    "uaa_settings": "配置项 management.enable_uaa 和 management.uaa_* 已移除。",
    "tls_peer_verification": "从 Erlang 26 起，shovel、联邦链路和 LDAP 会验证 TLS 对端。请检查其证书。",
    "stomp_frame_size": "默认拒绝超过 4 MiB 的 STOMP 帧。",
    "shovel_properties": "AMQP 1.0 与 0-9-1 之间的 shovel 对属性（包括优先级）的转换方式有变。",
    "queue_api_fields": "GET /api/queues 返回的字段减少。请检查读取它的工具。",
    "mqtt_subscription_ttl": "mqtt.max_session_expiry_interval_seconds 取代了以毫秒计的 mqtt.subscription_ttl。",
    "inert_commands": (
        "rabbitmqctl node_health_check、rename_cluster_node 和 update_cluster_nodes 不再起作用。请检查探针和脚本。"
    ),
    "opensuse_package": "此版本不提供 openSUSE Leap 软件包。",
    "mirroring_removed": "无论策略如何设置，经典队列都不再有镜像。",
    "experimental_khepri": "在 3.13 上启用了 Khepri 的集群无法原地升级。",
    "default_delivery_limit": "默认情况下，仲裁队列在重新投递 20 次后丢弃消息或将其转为死信。",
    "x_death_ignored": "重新发布消息时，x-death 中的计数不再累加。重试循环须使用自己的消息头。",
    "message_size": "max_message_size 的默认值从 128 MiB 降至 16 MiB。请检查最大的消息。",
    "classic_version_setting": "设置 classic_queue.default_version = 1 时，节点无法启动。",
    "startup_delay_removed": "配置项 cluster_formation.randomized_startup_delay_range.* 已移除。",
    "master_locator_setting": "配置项 queue_master_locator 不再生效，由 queue_leader_locator 接替。",
    "io_metrics": "部分磁盘 I/O 指标已移除。请改从操作系统获取。",
    "anonymous_login": "不带凭据的 MQTT 和 AMQP 1.0 客户端以 anonymous_login_user 登录，不再使用插件的默认用户。",
    "amqp10_validation": "AMQP 1.0 使用节点的 default_vhost，并要求消息带有消息体、注解键以 x- 开头。",
    "amqp10_shovels": "通过 AMQP 1.0 连接本集群的 shovel 须运行在 RabbitMQ 3.13.7 或更高版本上。",
    "stream_retention_command": "rabbitmq-streams set_stream_retention_policy 不再起作用。请用策略设置保留期限。",
    "frame_max": "frame_max 小于 8192 的客户端无法连接，例如 0.10.7 之前的 Node.js amqplib。",
    "aliveness_test": "GET /api/aliveness-test 不再做任何检查。请让探针改用 /api/health/checks/*。",
    "force_reset": "rabbitmqctl force_reset 已弃用，且不适用于 Khepri。请检查恢复流程。",
    "mqtt_packet_size": "MQTT 报文的默认上限从 256 MiB 降至 16 MiB。",
    "etcd_tls_settings": "etcd 节点发现不再支持 TLS 选项 fail_if_no_peer_cert、dh 和 dhfile。",
    "oauth_defaults": "OAuth 2 插件取消了 Microsoft Entra 和 Auth0 所依赖的默认值。请测试登录。",
    "amqp10_erlang_client": "此版本的 Erlang AMQP 1.0 客户端只能声明持久化对象。",
    "amqp10_durable": "不带 header 段的 AMQP 1.0 消息不再持久化。请确认发布者设置了 durable。",
    "direct_reply_return": "请求方已断开时，经 Direct Reply-To 发送的 mandatory 回复不再被退回。",
    "cacerts_settings": "配置项 *.cacerts 已移除；cacertfile 仍可用。",
    "raft_metrics": (
        "rabbitmq_raft_* 和 rabbitmq_detailed_raft_* 中有 Prometheus 指标被改名或移除。请检查仪表盘和告警。"
    ),
    "khepri_visibility": "使用 Khepri 时，新绑定可能稍晚才到达其他节点。请检查立即通过另一连接向其发布消息的客户端。",
    "khepri_majority": "使用 Khepri 时，集群需要多数节点在线。请检查会停止多个节点的操作流程。",
    "mnesia_plugins": "Mnesia 已移除，在其中存储数据的社区插件将无法工作。",
    "partition_handling": "cluster_partition_handling 不再生效。请在升级完成后将其删除。",
    "ram_nodes": "不再支持内存节点。",
    "transient_queues": "默认情况下，客户端无法声明既非持久化又非独占的队列。",
    "queue_arguments": "带有 x-queue-master-locator、x-queue-mode 或 x-queue-version 1 的声明可能被拒绝。",
    "global_prefetch": "默认情况下，全局预取数作用于每个消费者，而非整个通道。",
    "consumer_timeout": "经典队列和流不再有消费者超时，卡住的消费者会一直占用其消息。",
    "nack_not_counted": "basic.nack 不计入仲裁队列的投递上限，因此消息可能无限循环。",
    "strict_priorities": "仲裁队列严格按优先级投递，低优先级的消息可能一直得不到投递。",
    "direct_reply_binding": "指向 Direct Reply-To 队列的绑定会被拒绝，而不再被忽略。",
    "removed_endpoints": "节点不再提供 rabbitmqadmin v1 的下载和 GET /api/auth。请检查脚本。",
    "policymaker_tag": "通过 HTTP 删除 shovel 或重启联邦链路需要 policymaker 标签。",
    "stomp_exclusive_queues": "部分 STOMP 订阅改用独占队列，而非临时队列。请检查共用此类队列的客户端。",
    "amqp10_addresses": "默认情况下，AMQP 1.0 客户端不能使用 v1 地址，也不能依赖 amqp_filter_set_bug。",
    "amqp10_restart": (
        "自 3.13 起提供 AMQP 1.0 的集群，须在启用 rabbitmq_4.0.0 标志之后、升级到 4.3 之前滚动重启一次。"
        "请确认操作手册中有这一步。"
    ),
    "old_amqp10_sections": "3.13 及更早版本存储的 AMQP 1.0 消息，其属性和注解会变成普通消息头。请先消费完再升级。",
    "old_stream_properties": "读取 3.13 及更早版本写入的流条目时，不再带有投递模式、优先级和过期时间。",
    "oauth_discovery": (
        "如果提供方的端点不使用 HTTPS，或其 issuer 与地址不符（如 UAA），OAuth 2 发现会失败。"
        "请测试登录，并参阅配置项 auth_oauth2.discovery.verify_*。"
    ),
    "hash_password_endpoint": "POST /api/auth/hash_password 取代了原来的 GET 请求。请检查脚本。",
    "topic_wildcards": "主题交换机的绑定键最多只能含两个 # 通配符。请检查客户端的绑定。",
    "passive_declarations": "被动声明需要对相应队列或交换机拥有权限。请检查只做探测的客户端。",
    "classic_store_format": "经典队列写入的文件无法被更早的版本读取，因此只能通过备份回退。",
    "shovel_rejections": (
        "被 shovel 目标端拒绝的消息会计入源端仲裁队列的投递上限，超限后会被丢弃或转为死信。请确认源队列有死信路由。"
    ),
    "json_content_type": "带 JSON 请求体的 HTTP API 请求必须使用内容类型 application/json。请检查脚本和探针。",
    "parameter_endpoints": "部分运行时参数的 HTTP API 端点需要 administrator 标签，policymaker 不再足够。",
    "http_publish_alarm": "内存或磁盘告警期间，HTTP API 拒绝发布消息。",
    "http_get_limit": "默认情况下，一次 HTTP API 请求最多从队列获取 1000 条消息和 64 MiB。",
    "direct_uri_password": "除非由管理员声明，shovel 的直连 URI 必须带有密码或令牌。",
    "mqtt_packet_counts": "默认情况下，一个 MQTT 报文最多包含 512 个主题过滤器和 512 个用户属性。",
    "stomp_login_headers": "缺少 login 或 passcode 的 STOMP CONNECT 帧会被提前拒绝。请测试省略它们的客户端。",
    "event_parameter_values": "默认情况下，事件交换机的事件不再包含运行时参数的值。",
    "permissions_close_connections": "用户在某个虚拟主机中的权限一旦变更，其到该虚拟主机的连接就会被关闭。",
    "fewer_channels": "默认情况下，每个连接最多有 256 个通道，而非 2047 个。请检查 channel_max。",
}
