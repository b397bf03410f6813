"""The Chinese title and remedy of each cause, by its id. The English ones are in ``rules.catalogue``."""

from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.rule import Circumstance

_DRAIN_AND_REDECLARE = (
    "请先停止其发布者，让消费者消费完消息，然后才删除该队列并连同其绑定重新声明；客户端中的声明也要同样修改。"
)
_REDECLARE = f"现有队列无法更改：{_DRAIN_AND_REDECLARE}"
_POLICY_COMMAND = "'rabbitmqctl set_policy'（操作员策略则用 set_operator_policy）"
_SET_POLICY = f"在运行中的集群上，还要用 {_POLICY_COMMAND}设置完整的策略。"
_SET_MIRRORING_POLICY = f"{_SET_POLICY}镜像复制积压消息期间，队列不为任何客户端提供服务。"
_SET_POLICY_OR_REDECLARE = (
    f"在运行中的集群上，用 {_POLICY_COMMAND}设置修改后的策略。现有队列的参数无法更改：{_DRAIN_AND_REDECLARE}"
)
_ADD_REPLICAS = (
    "现有队列不会因此增加副本：请对每个节点执行 'rabbitmq-queues grow NODE all'，"
    "对于流则执行 'rabbitmq-streams add_replica -p VHOST STREAM NODE'。"
)
_DELETE_GUEST = (
    "要在运行中的集群上取代它，请先在其中创建您的用户，让客户端改用该用户，然后才执行 'rabbitmqctl delete_user guest'。"
)
_REMOVE_RESET = "删除重置命令及其 stop_app、join_cluster 和 start_app。"
_REMOVE_JOIN = (
    "待每个节点都有 hostname 和数据卷之后，"
    "将 stop_app、join_cluster 和 start_app 替换为 'until rabbitmqctl await_startup; do sleep 1; done'。"
)
_LIST_NODES = "在 cluster_formation.classic_config.nodes 中列出各节点的节点名。"
_LIST_NODES_IN_TERMS = "在 rabbit 列表的 {cluster_nodes, {[...], disc}} 中列出各节点的准确节点名。"
_ACCEPT_LOSS = "在此之前，可以将计划起草的偏差写入协议，以接受这种丢失。"
_JOINING_ERASES = "只有没有数据的节点才会使用该列表，而手动加入集群会清除节点的队列，因此请先让消费者消费完消息。"
_CHANGE_BALANCERS_AT_ONCE = "请同时修改所有负载均衡器，因为配置不一致期间可能有多个负载均衡器同时持有 VIP。"
_USE_BACKUP = (
    "在每个负载均衡器上都使用 state BACKUP，并删除健康检查中的所有 weight（前提是检查在各处都能通过），"
    "因为启用 nopreempt 时，带权重的检查永远不会切换 VIP。"
)
_ENDS_DIVISION = (
    "此后各负载均衡器不再分担 VIP：故障切换之后，所有 VIP 可能都留在同一个负载均衡器上，它必须能够承载全部客户端。"
    "如果需要这种分担，请保留抢占，并在 known_failures 中列出此原因。"
)

_CHECK_AMQP_WITH_HEADER = (
    "让健康检查使用节点的 AMQP 端口，并为其 connect 行添加 send-proxy；若没有该行，则为服务器添加 check-send-proxy。"
)

SHARED_ADVICE_ZH = {
    _DRAIN_AND_REDECLARE: "again_redeclare",
    _SET_POLICY: "again_set_policy",
    _ADD_REPLICAS: "again_add_replicas",
    _DELETE_GUEST: "again_delete_guest",
}

CAUSES_ZH: dict[str, tuple[str, str]] = {
    "files.unrendered-template": ("模板尚未渲染", "提供渲染后的文件。"),
    "files.byte-order-mark": ("文件以字节顺序标记开头", "将文件保存为不带 BOM 的 UTF-8。"),
    "files.pasted-character": ("配置行中含有排版字符", "将该字符替换为对应的 ASCII 字符。"),
    "rabbitmq.quoted-value": ("引号成为配置值的一部分", "删除引号。"),
    "rabbitmq.carriage-return": ("Windows 换行符成为配置值的一部分", "以 Unix 换行符保存文件。"),
    "rabbitmq.ignored-file": (
        "RabbitMQ 忽略了一个配置文件",
        "将 rabbitmq.config 中的设置移到另外两个文件中，然后删除该文件。",
    ),
    "rabbitmq.ignored-include": ("RabbitMQ 忽略了一条 include", "提供被包含的文件，或者修正或删除该 include。"),
    "rabbitmq.not-a-setting": ("rabbitmq.conf 中有一行不是配置项", "将该行写成 'name = value' 的形式，或将其删除。"),
    "rabbitmq.invalid-terms": ("Erlang 项式文件有语法错误", "闭合所有括号，用逗号分隔各项，并以句点结束列表。"),
    "rabbitmq.ram-node": (
        "集群中有内存节点",
        (
            "将该节点改为磁盘节点。如果它已作为内存节点加入集群，"
            "请在 stop_app 与 start_app 之间对其执行 'rabbitmqctl change_cluster_node_type disc'。"
        ),
    ),
    "keepalived.equal-standbys": (
        "两台备用负载均衡器同时接管 VIP",
        (
            "为每台负载均衡器设置不同的 priority，例如 150、100 和 50，并防止第一台夺回 VIP：添加 nopreempt，"
            "在所有负载均衡器上使用 state BACKUP，并在各项检查都能通过的前提下删除其 weight，"
            "因为使用 nopreempt 时，带 weight 的检查不会转移 VIP。"
        ),
    ),
    "rabbitmq.platform-discovery": ("节点发现所需的 API 在测试中不可用", "为本次运行直接列出各节点。"),
    "rabbitmq.small-quorum": (
        "仲裁队列的默认成员数过少",
        "将其设为至少 3。现有队列不会因此扩容：请对每个节点执行 'rabbitmq-queues grow NODE all'。",
    ),
    "rabbitmq.heartbeat-off": ("心跳已禁用", "将 heartbeat 设为 5 至 20 秒。"),
    "rabbitmq.heartbeat-slow": ("节点发现失联客户端过慢", "将 heartbeat 设为 5 至 20 秒。"),
    "rabbitmq.no-tcp-listener": ("节点没有明文 AMQP 的监听器", "在每个节点上使用相同的监听器。"),
    "rabbitmq.listener-address": ("节点未监听自己的地址", "监听所有地址，或该节点自己的地址。"),
    "rabbitmq.listener-port": ("各节点监听的端口不同", "在每个节点上使用相同的端口。"),
    "rabbitmq.partition-strategy": ("网络分区导致消息丢失", "使用 pause_minority，并至少部署三个节点。"),
    "rabbitmq.long-ticktime": ("节点发现静默分区过慢", "在每个节点上将 net_ticktime 设为 10 左右。"),
    "rabbitmq.long-queue-shutdown": ("被隔离的节点暂停过慢", "将 classic_queue_shutdown_timeout 降至几秒。"),
    "rabbitmq.short-table-wait": ("启动中的节点过早放弃等待其他节点", "使重试次数与重试超时的乘积不少于 300 秒。"),
    "rabbitmq.reset-at-start": (
        "脚本在每次启动时重置节点",
        f"{_REMOVE_RESET}{_LIST_NODES}{_JOINING_ERASES}",
    ),
    "rabbitmq.unknown-pause-node": ("pause_if_all_down 列出了未知节点", "列出各节点的准确节点名。"),
    "rabbitmq.no-partition-recovery": (
        "网络分区之后集群可能保持分裂",
        "使用 pause_minority，或将 recover 设为 autoheal（会丢弃其中一侧的消息）。",
    ),
    "rabbitmq.remote-guest": (
        "默认用户 guest 可从任意位置登录",
        f"只允许 guest 从回环地址登录，或用您自己的用户取代它。{_DELETE_GUEST}",
    ),
    "rabbitmq.low-memory-watermark": ("内存水位线阻塞发布者", "将水位线提高到至少 256MiB。"),
    "rabbitmq.high-disk-limit": ("磁盘可用空间的下限可能阻塞发布者", "降低该下限，或在磁盘可用空间更大的机器上测试。"),
    "rabbitmq.removed-queue-version": ("RabbitMQ 4 拒绝版本 1 的经典队列", "删除该配置项。"),
    "rabbitmq.default-user-not-created": ("默认用户不会被创建", "将该用户及其权限加入定义文件。"),
    "rabbitmq.local-user": (
        "没有用户能从其他主机登录",
        (
            "将应用的用户移出 loopback_users，并逐个重启节点。"
            "如果该设置由 Bitnami 的镜像写入，请设置 RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS=true。"
        ),
    ),
    "rabbitmq.stream-advertises-loopback": (
        "流客户端被引向其自身所在的机器",
        "通告一个客户端能用来访问该节点的名称或地址。",
    ),
    "rabbitmq.heartbeat-misfit": ("心跳间隔过短，或相对于 HAProxy 的空闲超时过长", "将 heartbeat 设为 5 至 20 秒。"),
    "rabbitmq.expects-proxy-protocol": (
        "节点要求 PROXY 协议，但 HAProxy 并未发送",
        (
            "为 HAProxy 的 AMQP 后端服务器以及每个连接 AMQP 端口的 'tcp-check connect' 添加 send-proxy。"
            "通过 port 或 addr 选项检查该端口的服务器还需要 check-send-proxy。"
            "或者删除此行，并删除针对该端口的所有 send-proxy。"
        ),
    ),
    "rabbitmq.no-import-backend": (
        "定义的来源配置不完整，节点无法启动",
        (
            "设置 definitions.import_backend = local_filesystem，并用 definitions.local.path 取代 load_definitions "
            "来指定文件。若使用 definitions.https.url，则将其设为 https。若不导入任何定义，请删除该配置项。"
        ),
    ),
    "rabbitmq.force-boot": ("强制启动可能丢弃较新的数据", "仅在其他节点永久丢失时手动强制启动。"),
    "rabbitmq.peer-discovery": (
        "节点发现可能无法组建集群",
        f"使用 classic_config 发现方式和磁盘节点，并列出各节点的准确节点名。{_JOINING_ERASES}",
    ),
    "rabbitmq.unknown-peer": ("节点发现列出了未知节点", "列出各节点的准确节点名。"),
    "rabbitmq.no-peers": (
        "节点发现未列出任何节点",
        f"{_LIST_NODES}{_JOINING_ERASES}",
    ),
    "haproxy.check-of-local-port": (
        "HAProxy 的健康检查所访问的端口只有节点本机才能连接",
        "让管理 API 监听负载均衡器可以访问的地址，或者只检查 AMQP 端口。",
    ),
    "haproxy.check-plugin-missing": (
        "HAProxy 的健康检查所访问的插件未启用",
        "在每个节点上运行 'rabbitmq-plugins enable rabbitmq_management'，它会把该插件加入 enabled_plugins。",
    ),
    "haproxy.check-user-missing": (
        "HAProxy 健康检查所用的用户不存在",
        "用 'rabbitmqctl add_user' 和 'rabbitmqctl set_user_tags' 创建该用户，然后重新导出定义。",
    ),
    "haproxy.check-without-login": (
        "HAProxy 的健康检查没有登录",
        "发送 Authorization 头，所用的用户须带有 monitoring 标签。",
    ),
    "haproxy.check-without-method": (
        "HAProxy 的健康检查从未执行它所指定的测试",
        (
            "先确认同样的 GET 请求在每个节点上都成功，再写明该方法，并发送带有 monitoring 标签的用户的 "
            "Authorization 头。不要使用 /api/health/checks/alarms，它会在所有节点上同时失败。"
        ),
    ),
    "haproxy.http-check-of-amqp": ("HAProxy 向 AMQP 端口发送 HTTP 检查", "将 'check port' 设为管理端口。"),
    "haproxy.unexpanded-variable": ("HAProxy 未展开变量", "用双引号括起该词。"),
    "haproxy.no-membership-check": (
        "HAProxy 接受磁盘被清空后重新上线的节点",
        "让健康检查以一个不由任何文件创建的用户登录（见手册中的 'Health checks'）。",
    ),
    "haproxy.closed-server-port": ("HAProxy 转发到未开放的端口", "使用节点正在监听的端口。"),
    "haproxy.closed-check-port": ("HAProxy 检查未开放的端口", "让健康检查使用节点的 AMQP 端口。"),
    "haproxy.unchecked-server": ("HAProxy 未对节点做健康检查", "为该 server 行添加 check。"),
    "haproxy.connect-only-check": (
        "HAProxy 无法发现无响应的节点",
        (
            "让健康检查使用 AMQP 协议：在后端中添加 'option tcp-check'、"
            "'tcp-check send-binary 414d515000000901' 和 'tcp-check expect binary 01'。"
        ),
    ),
    "haproxy.checks-another-port": ("HAProxy 未检查 AMQP 端口", "让健康检查使用节点的 AMQP 端口。"),
    "haproxy.read-only-check": (
        "HAProxy 将客户端转发到被隔离的节点",
        (
            "改用通过管理 API 执行写入的健康检查。请先按照手册中的 'Health checks' 创建其用户、"
            "设置 BROKER_CHECK 并缩短节点的选举时间，然后重启 HAProxy：否则该检查会使所有节点停止服务。"
        ),
    ),
    "haproxy.undefined-backend": ("HAProxy 引用了未定义的后端", "修正名称，或提供定义该后端的配置段。"),
    "haproxy.misspelt-keyword": (
        "HAProxy 的关键字拼写有误",
        "按 HAProxy 手册书写关键字：使用小写字母，前后使用普通空格。",
    ),
    "haproxy.invalid-duration": (
        "HAProxy 无法读取某个时长",
        "将时长写成一个整数加一个小写单位：us、ms、s、m、h 或 d。",
    ),
    "haproxy.broken-structure": ("haproxy.cfg 的结构有误", "为每个 .if 配一个 .endif，并删除合并冲突标记等多余的行。"),
    "haproxy.removed-keyword": (
        "HAProxy 不再接受某个关键字",
        "在运行拒绝该关键字的 HAProxy 之前，先替换它。",
    ),
    "haproxy.duplicate-name": (
        "HAProxy 的两个配置段或服务器同名",
        "重命名其中一个，并同时修改引用它的配置行和脚本。",
    ),
    "haproxy.address-in-heading": ("HAProxy 配置段的地址写在了标题行中", "将地址移到标题行下方的 bind 行中。"),
    "haproxy.name-resolved-once": (
        "节点地址改变后，HAProxy 找不到该节点",
        "添加使用 Docker 域名服务器 127.0.0.11:53 的 resolvers 段，并在 default-server 中引用它。",
    ),
    "haproxy.open-stats-page": ("HAProxy 的统计页面无需登录", "要求登录后才能访问该页面，或将其绑定到 127.0.0.1。"),
    "haproxy.split-stats-uri": ("统计页面的 URI 含有空格", "删除 URI 中的空格。"),
    "haproxy.short-idle-timeout": ("HAProxy 可能断开空闲客户端", "将其提高到心跳超时的至少三倍。"),
    "haproxy.short-tunnel-timeout": ("HAProxy 的隧道超时可能断开空闲客户端", "将其提高到心跳超时的至少三倍。"),
    "haproxy.no-amqp-server": ("HAProxy 未向节点转发任何流量", "添加一个后端，并为每个节点写一行 server。"),
    "haproxy.http-mode": ("HAProxy 将 AMQP 当作 HTTP 处理", "在提供 AMQP 服务的配置段中设置 mode tcp。"),
    "haproxy.wrong-amqp-port": (
        "HAProxy 将 AMQP 转发到错误的端口",
        "使用节点的 AMQP 端口。如果这些 server 用于其他服务，请改为指定 AMQP 的后端。",
    ),
    "haproxy.sends-proxy-protocol": (
        "HAProxy 向不接受 PROXY 协议的节点发送该协议",
        (
            "从服务器及检查的 connect 行中删除 send-proxy 和 check-send-proxy。或在节点上设置 proxy_protocol = true。"
            "此后节点会拒绝直接连接的客户端，对 AMQP 端口的检查也需要该协议头："
            "在其 connect 行添加 send-proxy，若没有该行，则为服务器添加 check-send-proxy。"
        ),
    ),
    "haproxy.check-lacks-proxy-header": (
        "HAProxy 的健康检查缺少 PROXY 协议头，导致所有节点被标记为 DOWN",
        "为检查中连接 AMQP 端口的 connect 行添加 send-proxy。若检查没有 connect 行，则为服务器添加 check-send-proxy。",
    ),
    "haproxy.check-sends-proxy-header": (
        "HAProxy 的健康检查向不接受 PROXY 协议头的端口发送该协议头",
        "从此 connect 行中删除 send-proxy 和 default。若检查没有 connect 行，则删除服务器的 check-send-proxy。",
    ),
    "haproxy.check-mismatches-tls": (
        "HAProxy 的健康检查与节点端口在是否使用 TLS 上不一致",
        (
            "当且仅当端口使用 TLS 时，为检查的 connect 行添加 ssl。"
            "若检查没有 connect 行，则为服务器添加 check-ssl 或 no-check-ssl。"
            "使用 TLS 时，服务器还需要 ca-file 或 'verify none'。"
        ),
    ),
    "haproxy.no-shutdown-sessions": (
        "客户端仍连接着已标记为不可用（DOWN）的节点",
        "在各 server 行之前添加 'default-server on-marked-down shutdown-sessions'。",
    ),
    "haproxy.server-keeps-sessions": (
        "HAProxy 的某个后端服务器不可用（DOWN）时仍保留其客户端",
        "为该 server 行添加 on-marked-down shutdown-sessions。",
    ),
    "haproxy.hard-stop": (
        "重新加载 HAProxy 会断开客户端",
        "删除此行，让每个旧工作进程运行到其最后一个客户端离开为止。",
    ),
    "haproxy.uneven-algorithm": ("HAProxy 可能将所有客户端转发到同一个节点", "使用 balance roundrobin 或 leastconn。"),
    "haproxy.uneven-weight": ("HAProxy 的权重使各节点负载不均", "为所有节点设置相同的 weight。"),
    "haproxy.server-disabled": ("HAProxy 未使用某个节点", "从该 server 行中删除 disabled 或 weight 0。"),
    "haproxy.sticky-clients": ("客户端被固定到同一个节点", "删除 stick 规则。"),
    "haproxy.slow-rise": ("HAProxy 重新启用已恢复的节点过慢", "使用 inter 1s rise 2，并设置 timeout check 2s。"),
    "haproxy.bind-misses-vip": ("HAProxy 未监听 VIP", "绑定到 VIP 或所有地址。"),
    "haproxy.rejects-clients": ("HAProxy 拒绝测试客户端", "在此行之前放行来自该系统所在网络的连接。"),
    "haproxy.long-connect-timeout": ("客户端长时间等待不可达的节点", "将 timeout connect 设为 3 至 10 秒。"),
    "haproxy.low-maxconn": ("HAProxy 允许的连接数过少", "将 maxconn 提高到大于客户端的数量。"),
    "haproxy.retries-off": ("HAProxy 从不重试失败的连接", "设置 retries 3 和 option redispatch。"),
    "haproxy.no-redispatch": ("HAProxy 发现节点故障之前，新连接会失败", "添加 option redispatch。"),
    "haproxy.slow-check": ("HAProxy 发现节点故障过慢", "使用 inter 1s fall 2，并设置 timeout check 2s。"),
    "haproxy.long-check-timeout": ("HAProxy 的健康检查长时间等待无响应的节点", "将 timeout check 降至 2s。"),
    "haproxy.check-fails-during-election": (
        "选举可能使 HAProxy 将所有节点标记为不可用（DOWN）",
        "在每个节点上设置 raft.adaptive_failure_detector.poll_interval = 1000。",
    ),
    "keepalived.broken-structure": ("keepalived.conf 的结构有误", "为每个左花括号配一个右花括号，并解决合并冲突。"),
    "keepalived.misspelt-block": (
        "keepalived.conf 中某个配置块的关键字拼写有误",
        "按照 keepalived 手册的写法，用小写字母书写该关键字。",
    ),
    "keepalived.ignored-include": (
        "keepalived 忽略了一条 include",
        "提供被包含的文件且不赋予其执行权限，或者修正或删除该 include。",
    ),
    "keepalived.duplicate-instance": ("两个 VRRP 实例同名", "为每个实例使用不同的名称。"),
    "keepalived.process-never-found": (
        "keepalived 跟踪了一个永远找不到的进程",
        "使用 'ps -e -o comm' 输出的名称写成 'process NAME'，并删除 param_match。",
    ),
    "keepalived.pidof-under-another-name": ("keepalived 把 pidof 当作另一个程序运行", "在命令开头加上 /usr/bin/env。"),
    "keepalived.check-in-linked-folder": ("keepalived 禁用了位于 /bin 或 /sbin 的健康检查", "在路径开头加上 /usr。"),
    "keepalived.check-never-passes": (
        "keepalived 的健康检查永远无法通过",
        "在健康检查和 haproxy.cfg 中使用相同的地址、端口和路径。",
    ),
    "keepalived.check-needs-bash": (
        "keepalived 的检查在没有 bash 的情况下打开 /dev/tcp",
        (
            "在 HAProxy 中添加监听 127.0.0.1 的 frontend，配置 'mode http' 和 monitor-uri；"
            "待其能够响应后，改为让检查通过 '/usr/bin/curl -fs --max-time 1' 请求该地址。"
        ),
    ),
    "keepalived.script-syntax": (
        "keepalived 的检查脚本有语法错误",
        "修正 'sh -n' 或 'bash -n' 报告的错误；需要 bash 的脚本应以 #!/bin/bash 开头。",
    ),
    "keepalived.vip-off-subnet": ("VIP 可能写错了", "修正 VIP，除非网络确实会将其路由到负载均衡器。"),
    "keepalived.check-misses-haproxy": (
        "keepalived 的健康检查访问不到 HAProxy",
        "通过 HAProxy 所绑定的地址请求 monitor-uri。",
    ),
    "keepalived.script-not-executable": ("keepalived 的检查脚本不可执行", "为脚本添加执行权限。"),
    "keepalived.weighted-check-ignored": ("keepalived 忽略了带权重的健康检查", "删除 weight。"),
    "keepalived.unknown-check": ("keepalived 跟踪了未定义的健康检查", "在该实例之前定义同名的 vrrp_script。"),
    "keepalived.small-weight": ("健康检查的权重过小，不足以切换 VIP", "删除 weight，或使其大于优先级之差。"),
    "keepalived.weight-with-nopreempt": (
        "启用 nopreempt 时，带权重的健康检查无法切换 VIP",
        "删除 weight，前提是 HAProxy 正常时该检查总能通过，且备机也运行着 HAProxy。",
    ),
    "keepalived.no-tracked-check": (
        "VIP 停留在 HAProxy 已故障的负载均衡器上",
        "跟踪一个向 HAProxy 发送请求的 vrrp_script。",
    ),
    "keepalived.holder-without-brokers": (
        "VIP 停留在无法连接任何节点的负载均衡器上",
        "让健康检查仅在本机 HAProxy 没有可用节点、而另一台负载均衡器有可用节点时失败，见手册中的 'Health checks'。",
    ),
    "keepalived.instance-without-check": ("某个 VRRP 实例未检查 HAProxy", "在该实例中也跟踪 HAProxy 的健康检查。"),
    "keepalived.tracks-process-only": (
        "keepalived 只跟踪 HAProxy 的进程",
        "跟踪一个向 HAProxy 发送请求的 vrrp_script。",
    ),
    "keepalived.no-script-user": ("keepalived 禁用了未指定用户的健康检查", "在 global_defs 中设置 script_user。"),
    "keepalived.process-only-command": (
        "VIP 停留在 HAProxy 无响应的负载均衡器上",
        (
            "为 HAProxy 添加一个监听 127.0.0.1、带有 'mode http' 和 monitor-uri 的前端；"
            "待其能够应答后，让健康检查用 '/usr/bin/curl -fs --max-time 1' 请求它。"
        ),
    ),
    "keepalived.slow-check": ("keepalived 发现 HAProxy 故障过慢", "使用 interval 1、fall 2 和 timeout 2。"),
    "keepalived.notify-command-stops-haproxy": (
        "keepalived 会停止备机上的 HAProxy",
        "让 HAProxy 在每个负载均衡器上都保持运行。",
    ),
    "keepalived.script-stops-keepalived": (
        "脚本会停止 keepalived，且没有任何机制再次启动它",
        "删除停止 keepalived 的命令，让不带 weight 的检查以 1 退出来释放 VIP。",
    ),
    "keepalived.check-stops-haproxy": (
        "检查会停止 HAProxy，且没有任何机制再次启动它",
        "删除停止 HAProxy 的命令，让不带 weight 的检查以 1 退出来释放 VIP。",
    ),
    "keepalived.peer-mismatch": (
        "负载均衡器的路由器 ID 或 VRRP 版本不一致",
        "在每个负载均衡器上使用相同的路由器 ID 和 VRRP 版本。",
    ),
    "keepalived.auth-mismatch": ("负载均衡器的 VRRP 认证不一致", "在每个负载均衡器上使用相同的认证设置。"),
    "keepalived.wrong-unicast-source": (
        "负载均衡器从错误的地址发送通告",
        "将 unicast_src_ip 设为该负载均衡器自己的地址。",
    ),
    "keepalived.wrong-unicast-peer": (
        "负载均衡器向错误的地址发送通告",
        "在 unicast_peer 中列出其他每个负载均衡器的地址。",
    ),
    "keepalived.address-mismatch": (
        "负载均衡器列出的 VIP 不一致",
        "在每个负载均衡器的 virtual_ipaddress 中列出相同的地址。",
    ),
    "keepalived.advert-mismatch": ("负载均衡器的通告间隔不一致", "在每个负载均衡器上都设置 advert_int 1。"),
    "keepalived.no-garp-refresh": (
        "两个负载均衡器同时持有 VIP 之后，客户端无法访问 VIP",
        "在该实例中设置 garp_master_refresh 5。",
    ),
    "keepalived.slow-release": (
        "脑裂结束后，两个负载均衡器仍长时间同时持有 VIP",
        f"在每个负载均衡器上都设置 advert_int 1。{_CHANGE_BALANCERS_AT_ONCE}",
    ),
    "keepalived.master-cancels-nopreempt": (
        "尽管设置了 nopreempt，负载均衡器仍会抢回 VIP",
        f"{_USE_BACKUP}",
    ),
    "keepalived.delayed-preemption": (
        "恢复的负载均衡器在一段延迟后断开所有客户端",
        f"将其替换为 nopreempt，{_USE_BACKUP}",
    ),
    "keepalived.preemption": (
        "恢复的负载均衡器会断开所有客户端",
        f"添加 nopreempt，{_USE_BACKUP}",
    ),
    "keepalived.drops-vip-traffic": (
        "持有 VIP 的主机丢弃客户端的数据包",
        "删除 no_accept，或在该实例中添加 strict_mode off。",
    ),
    "keepalived.slow-takeover": (
        "备机接管 VIP 过慢",
        f"在每个负载均衡器上都设置 advert_int 1，并使 down_timer_adverts 不超过 3。{_CHANGE_BALANCERS_AT_ONCE}",
    ),
    "keepalived.vip-without-backup": ("VIP 没有备机", "在每个负载均衡器上配置相同的 VIP。"),
    "definitions.wrong-encoding": ("定义文件不是纯 UTF-8 编码", "将文件保存为不带 BOM 的 UTF-8。"),
    "definitions.invalid-json": ("定义文件不是有效的 JSON", "修正语法。"),
    "definitions.lenient-json": ("只有旧版本接受定义文件的语法", "在升级之前修正语法。"),
    "definitions.wrong-structure": ("定义文件的结构与导出格式不符", "按照导出格式，将每个部分写成对象列表。"),
    "definitions.single-vhost-export": ("定义文件只是单个虚拟主机的导出", "导出所有虚拟主机。"),
    "definitions.missing-key": ("某项定义缺少必需的键", "补上缺少的键。"),
    "definitions.two-passwords": ("用户同时设有密码和密码哈希", "删除这两个键中的一个。"),
    "definitions.undefined-reference": ("权限引用了未定义的用户或虚拟主机", "修正名称，或定义该用户或虚拟主机。"),
    "definitions.unused-policy": (
        "策略不适用于任何队列",
        f"修正策略的匹配模式或其虚拟主机。{_SET_POLICY}",
    ),
    "definitions.promotes-unsynchronised": (
        "缺少消息的镜像可能成为主副本",
        f'将其设为 "when-synced"。{_SET_POLICY}',
    ),
    "definitions.no-automatic-sync": (
        "恢复的镜像不会自动同步",
        f'在策略中设置 "ha-sync-mode": "automatic"。{_SET_MIRRORING_POLICY}',
    ),
    "definitions.small-quorum": (
        "仲裁队列的成员过少",
        (
            "将其设为至少 3，或将其删除。现有队列不会因此扩容："
            "请执行 'rabbitmq-queues add_member -p VHOST QUEUE NODE'，直到它有三个成员。该队列仍保留原有参数，"
            "并会拒绝与之不同的声明，因此请让客户端以被动方式声明它。"
        ),
    ),
    "definitions.declared-before-clustering": (
        "队列在集群组建完成之前就被声明",
        f"将 cluster_formation.target_cluster_size_hint 设为节点的数量。{_ADD_REPLICAS}",
    ),
    "definitions.mirroring-removed": (
        "策略依赖镜像，而 RabbitMQ 4 已不支持镜像",
        f"改用仲裁队列，并删除 ha-* 键；若策略没有其他键，则删除整个策略。{_REDECLARE}",
    ),
    "definitions.ignored-type": (
        "导入时会忽略队列的类型",
        f'在队列的参数中添加 "x-queue-type"，其值与 "type" 相同。{_REDECLARE}',
    ),
    "definitions.acknowledges-early": (
        "shovel 或联邦链路过早确认消息",
        (
            "将 ack-mode 设为 on-confirm；静态 shovel 则将 ack_mode 设为 on_confirm。在运行中的集群上，还要用 "
            "'rabbitmqctl set_parameter' 设置完整的参数；静态 shovel 在其节点重启后才会改变。"
        ),
    ),
    "definitions.unmirrored-queue": (
        "没有镜像的队列会随所在节点一起失效",
        (
            '在队列所在的虚拟主机中为其设置带有 "ha-mode": "all" 和 "ha-sync-mode": "automatic" 的策略，'
            f"或将这些键加入已适用于该队列的策略。{_SET_MIRRORING_POLICY}"
        ),
    ),
    "definitions.not-durable": (
        "非持久的队列或交换机在重启时丢失",
        f"将其声明为持久的（durable）。{_REDECLARE}交换机也要在其发布者停止期间以同样的方式替换。",
    ),
    "definitions.guest-user": (
        "定义中含有默认用户 guest",
        f"用您自己的用户取代 guest。{_DELETE_GUEST}",
    ),
    "definitions.no-permissions": (
        "应用程序的用户都没有权限",
        "为应用程序的用户授予其虚拟主机上的权限；在运行中的集群上使用 'rabbitmqctl set_permissions'。",
    ),
    "definitions.unsynced-stream": (
        "所有主机同时断电时，流会丢失最新的消息",
        "请决定能否接受这种丢失：如果能，请在约定文件的 recovery_points 中列出该流；如果不能，请改用仲裁队列。",
    ),
    "definitions.drops-messages": (
        "消费者离线期间，队列会丢弃消息",
        (
            "提高或取消该上限，或将死信转发到持久队列。如果丢弃是有意的，请在约定文件的 lossy_queues 中列出该队列。"
            f"{_SET_POLICY_OR_REDECLARE}"
        ),
    ),
    "definitions.unbound-dead-letter-route": (
        "死信无法到达任何队列",
        (
            "定义死信交换机，并用该路由键把持久队列绑定到它（运行中的集群也要如此）；或更正路由键或交换机。"
            '默认交换机 "" 没有绑定，因此其路由键必须是某个队列的名称。'
            f"{_SET_POLICY_OR_REDECLARE}"
        ),
    ),
    "definitions.reserved-dead-letter-exchange": (
        "死信交换机不可能存在",
        (
            '要使用默认交换机，请将 dead-letter-exchange 写为 ""，并将 dead-letter-routing-key 写为队列的名称。'
            "否则，请定义一个名称不以 amq. 开头的交换机，把持久队列绑定到它，并改用该名称。"
            f"{_SET_POLICY_OR_REDECLARE}"
        ),
    ),
    "definitions.lost-dead-letter-route": (
        "队列失去了死信路由",
        f"在队列参数或对其生效的那一条策略中重新设置 dead-letter-exchange。{_SET_POLICY_OR_REDECLARE}",
    ),
    "definitions.binding-without-queue": ("绑定指向未定义的队列", "定义该队列，或删除该绑定。"),
    "definitions.downgraded-dead-lettering": (
        "At-least-once（至少一次）死信策略未生效",
        (
            "在作用于该队列的策略中把 overflow 设为 reject-publish，并去掉其他取值。策略优先于队列参数 x-overflow。"
            f"此后队列写满时会拒绝消息，发布者必须能够处理。{_SET_POLICY_OR_REDECLARE}"
        ),
    ),
    "definitions.hidden-dead-lettering": (
        "优先级更高的策略覆盖了为队列配置死信的策略",
        (
            "把被覆盖策略中的死信和 overflow 各键复制到此策略中；如果有意丢弃消息，"
            f"则在协议的 lossy_queues 中列出该队列。{_SET_POLICY}"
        ),
    ),
    "definitions.voided-policy": (
        "队列因为一个键而忽略了整个策略",
        f"从策略中删除该键，或为这类队列另设一个不含该键的策略。{_SET_POLICY}",
    ),
    "definitions.held-dead-letter-cycle": (
        "死信循环导致消息永远得不到投递",
        (
            f"删除消费者所读队列的 TTL，改由消费者拒绝需要重试的消息。{_SET_POLICY_OR_REDECLARE}"
            "删除队列也会删除其中滞留的消息，因此请先保存它们："
            "只要其死信交换机不是默认交换机，就再向它绑定一个队列，并等待几分钟，直到消息全部到达。"
        ),
    ),
    "definitions.dead-letter-cycle": (
        "死信循环导致消息被丢弃",
        f"删除消费者所读队列的 TTL，改由消费者拒绝需要重试的消息。{_SET_POLICY_OR_REDECLARE}",
    ),
    "definitions.wildcard-on-direct": (
        "direct 交换机的绑定含有通配符",
        "按名称逐一绑定路由键（运行中的集群也要如此），或迁移到新的 topic 交换机，因为现有交换机的类型无法更改。",
    ),
    "definitions.single-copy": (
        "镜像策略只保留一个副本",
        f'使用 "ha-mode": "all"，或使用 "exactly" 并至少保留 2 个副本。{_SET_MIRRORING_POLICY}',
    ),
    "definitions.classic-queue": (
        "经典队列只有一个副本",
        (
            '以 "x-queue-type": "quorum" 声明该队列；如有 reject-publish-dlx 则改为 reject-publish，'
            f"并去掉 auto_delete 以及 'rmqha verify --plan -v' 列为不支持的其他设置。{_REDECLARE}"
        ),
    ),
    "definitions.mirrored-queues": (
        "镜像队列可能丢失已确认的消息",
        (
            '改用带有 "x-queue-type": "quorum" 的新队列，并删除该策略。'
            f"只有在发布者已迁移且消费者已消费完其中的消息后，才删除旧队列。{_ACCEPT_LOSS}"
        ),
    ),
    "deployment.release-loses-messages": (
        "该版本的 RabbitMQ 可能丢失仲裁队列中的消息",
        f"将 RabbitMQ 升级到 4.0.7 或更高版本。如果节点已在运行这样的版本，请用 --version 指明。{_ACCEPT_LOSS}",
    ),
    "deployment.different-cookie-files": (
        "各服务器的 Erlang cookie 不一致",
        (
            "在各服务器上比较 'sha256sum /var/lib/rabbitmq/.erlang.cookie' 的结果。如果一致，请更正该目录；"
            "否则将其他服务器的 cookie 复制到这台服务器，并重启其节点。"
        ),
    ),
    "deployment.conflicting-addresses": (
        "各主机对同一名称的地址不一致",
        "在该名称对应的主机上运行 'ip -brief address'，并在所有主机上为该名称填写这个地址。",
    ),
    "deployment.data-not-kept": (
        "节点的数据随容器一起丢失",
        (
            "节点将以空数据启动，因此先停止发布者，让消费者消费完队列中的消息，并导出定义；"
            "然后才为每个节点的数据配置命名卷或宿主机目录，将所有节点一起重建，再导入定义。"
        ),
    ),
    "deployment.changing-node-name": (
        "重建后的节点找不到自己的数据",
        (
            "节点将以空数据启动，因此先停止发布者，让消费者消费完队列中的消息，并导出定义；"
            "然后才为每个节点的服务设置 hostname，将所有节点一起重建，再导入定义。"
        ),
    ),
    "deployment.shared-data-folder": (
        "节点相互覆盖数据",
        (
            "节点将以空数据启动，因此先停止发布者，让消费者消费完队列中的消息，并导出定义；"
            "然后才为每个节点配置独立的卷，将所有节点一起重建，再导入定义。"
        ),
    ),
    "deployment.shared-volume": (
        "所有副本都在同一个卷中",
        "停止各节点，将每个节点的目录连同一份 .erlang.cookie 移到各自独立的卷中。",
    ),
    "deployment.no-restart-policy": (
        "容器崩溃后不会重新启动",
        "待每个节点都有 hostname 和数据卷之后，为该服务添加 'restart: unless-stopped'。",
    ),
    "deployment.removed-variable": (
        "节点的镜像拒绝某个环境变量",
        "将该设置移到 rabbitmq.conf 中，并删除该环境变量。",
    ),
    "deployment.different-cookies": (
        "各节点的 Erlang cookie 不一致",
        "待每个节点都有 hostname 和数据卷之后，为所有节点设置相同的 Erlang cookie。",
    ),
    "deployment.brokers-not-joined": (
        "没有任何配置将各节点组成集群",
        f"在节点首次启动之前，在 cluster_formation.classic_config.nodes 中列出各节点的节点名。{_JOINING_ERASES}",
    ),
    "deployment.data-erased-at-start": ("容器在每次启动时清除节点的数据", "删除该命令，并通过节点发现组建集群。"),
    "deployment.broker-in-background": (
        "节点崩溃后，其容器仍在运行",
        "待每个节点都有 hostname 和数据卷之后，将 rabbitmq-server 作为主进程运行，并通过节点发现组建集群。",
    ),
    "deployment.pod-loses-data": (
        "节点的数据随 Pod 一起丢失",
        (
            "节点将以空数据启动，因此先停止发布者，让消费者消费完队列中的消息，并导出定义；"
            "然后才为每个 Pod 配置存储卷声明和固定的节点名，将所有节点一起重建，再导入定义。"
        ),
    ),
    "deployment.pod-start-order": (
        "Pod 全部停止后无法再次启动",
        "设置 podManagementPolicy: Parallel，用 --cascade=orphan 删除 StatefulSet，然后重新应用。",
    ),
    "deployment.service-hides-peers": (
        "Pod 全部停止后无法相互找到",
        "在无头 Service 的 spec 中设置 publishNotReadyAddresses: true，然后应用。",
    ),
    "deployment.disk-limit-fills-volume": (
        "磁盘告警从一开始就阻塞所有发布者",
        "将 disk_free_limit 降至存储卷容量的一小部分，或申请更大的存储卷。",
    ),
    "deployment.standby-cannot-bind": (
        "HAProxy 无法在备用负载均衡器上启动",
        (
            "在每台负载均衡器的 sysctl 文件中设置 net.ipv4.ip_nonlocal_bind = 1。"
            "在运行中的负载均衡器上，还要执行 'sysctl --system'；若 HAProxy 已停止，则将其启动。"
        ),
    ),
    "deployment.unread-variable": ("RabbitMQ 不读取某个环境变量", "将该设置写入 rabbitmq.conf，并删除该环境变量。"),
    "deployment.pods-not-spread": (
        "各节点的 Pod 可能位于同一个 Kubernetes 节点上",
        (
            "待每个 Pod 都有能随其迁移到其他 Kubernetes 节点的存储卷声明之后，"
            "添加基于 kubernetes.io/hostname 且选中这些 Pod 的 podAntiAffinity 或拓扑分布约束。"
        ),
    ),
    "deployment.pod-forces-boot": (
        "Pod 的强制启动可能丢弃较新的数据",
        "先以 podManagementPolicy: Parallel 启动 Pod，再取消强制启动。",
    ),
    "deployment.pod-without-own-claim": (
        "Pod 没有自己的存储卷声明",
        (
            "节点将以空数据启动，因此先停止发布者，让消费者消费完队列中的消息，并导出定义；"
            "然后才用 volumeClaimTemplates 替换该卷，将所有节点一起重建，再导入定义。"
        ),
    ),
    "deployment.high-memory-watermark": (
        "内存水位线无法保护节点的 Pod",
        "将水位线降至容器内存上限的一半左右，或提高该上限。",
    ),
    "deployment.misnamed-service": (
        "Pod 在 DNS 中没有名称",
        "添加一个选中这些 Pod 的无头 Service，其名称须与 serviceName 一致。",
    ),
    "deployment.port-of-broker": (
        "同一主机上的 HAProxy 与节点使用相同的端口",
        (
            "将 HAProxy 绑定到节点未使用的端口，并让客户端使用该端口。"
            "若要保留客户端的端口，则改为更改节点的监听端口，并同时修改 HAProxy 的 server 行和健康检查。"
        ),
    ),
    "deployment.proxy-with-one-broker": (
        "HAProxy 只知道其中一个节点",
        "在每个负载均衡器上，为其余每个节点添加一条选项相同的 server 行，然后重新加载 HAProxy。",
    ),
    "deployment.single-proxy": (
        "唯一的代理是单点故障",
        "添加第二个代理，并让两者共用一个 VIP，或将两个地址都提供给客户端。",
    ),
    "deployment.too-few-brokers": (
        "集群无法承受失去一台主机",
        "至少运行三个节点，每个节点独占一台主机；若使用 pause_if_all_down，须列出其中至少两个节点。",
    ),
    "deployment.no-replication": (
        "队列默认不会被复制",
        (
            '节点不允许更改现有队列的类型，因此请迁移到带有 "x-queue-type": "quorum" 的新队列，'
            "并在 rmqha.yaml 的 'definitions:' 下指定导出的定义。"
            "只有在发布者已迁走、消费者已消费完消息之后，才能删除旧队列。"
        ),
    ),
    "deployment.script-mirrors-in-vain": (
        "脚本依赖镜像，而 RabbitMQ 4 已不支持镜像",
        f"改用仲裁队列，并从命令中删除 ha-* 键。{_REDECLARE}",
    ),
    "deployment.script-manual-sync": (
        "脚本所设策略的镜像不会自动同步",
        f'在策略中添加 "ha-sync-mode": "automatic"。{_SET_MIRRORING_POLICY}',
    ),
    "deployment.narrow-mirroring": (
        "镜像策略可能遗漏队列",
        f"放宽匹配模式，或在 rmqha.yaml 的 'definitions:' 下指定导出的定义，以便检查您的队列。{_SET_POLICY}",
    ),
    "deployment.script-not-executable": (
        "启动脚本不可执行",
        "对脚本执行 'chmod +x' 并提交该改动，或将脚本交给其 shell 执行。",
    ),
    "deployment.daemon-never-started": ("启动脚本永远不会启动其程序", "删除一直等待的命令，并在前台运行最后一个程序。"),
    "deployment.join-before-boot": (
        "脚本在节点启动完成之前就将其加入集群",
        f"{_REMOVE_JOIN}{_LIST_NODES}{_JOINING_ERASES}",
    ),
    "deployment.overlapping-update": (
        "更新时会有两个节点使用同一份数据",
        "将 deploy.update_config.order 设为 stop-first。",
    ),
    "deployment.delayed-messages": (
        "延迟消息只有一个副本",
        "用带有 TTL 和 at-least-once 死信转发的仲裁队列来延迟消息；待插件中不再有消息之后才禁用插件。",
    ),
}

FIX_VARIANTS_ZH: dict[tuple[str, Circumstance], str] = {
    ("rabbitmq.reset-at-start", remedies.ERLANG_TERMS): f"{_REMOVE_RESET}{_LIST_NODES_IN_TERMS}{_JOINING_ERASES}",
    ("deployment.join-before-boot", remedies.ERLANG_TERMS): f"{_REMOVE_JOIN}{_LIST_NODES_IN_TERMS}{_JOINING_ERASES}",
    ("definitions.declared-before-clustering", remedies.NO_SIZE_HINT): (
        f"将队列从启动时加载的定义中移出，待集群组建完成后再导入。{_ADD_REPLICAS}"
    ),
    ("definitions.declared-before-clustering", remedies.ERLANG_TERMS): (
        "在 rabbit 的列表中，将 {target_cluster_size_hint, N} 加入 {cluster_formation, [...]}，"
        f"其中 N 是节点的数量。{_ADD_REPLICAS}"
    ),
    ("rabbitmq.ram-node", remedies.NO_NODE_TYPES): "将节点类型设为 disc，这是该版本唯一的类型。",
    ("rabbitmq.no-peers", remedies.ERLANG_TERMS): f"{_LIST_NODES_IN_TERMS}{_JOINING_ERASES}",
    ("deployment.brokers-not-joined", remedies.ERLANG_TERMS): f"{_LIST_NODES_IN_TERMS}{_JOINING_ERASES}",
    ("rabbitmq.peer-discovery", remedies.ERLANG_TERMS): (
        f"{_LIST_NODES_IN_TERMS}如有 peer_discovery_backend，请将其删除。{_JOINING_ERASES}"
    ),
    ("rabbitmq.long-ticktime", remedies.ERLANG_TERMS): (
        "在每个节点上，于 kernel（而不是 rabbit）的列表中设置 {net_ticktime, 10}。"
    ),
    ("rabbitmq.no-partition-recovery", remedies.ERLANG_TERMS): (
        "使用 pause_minority，或 {pause_if_all_down, [...], autoheal}（会丢弃其中一侧的消息）。"
    ),
    ("haproxy.check-fails-during-election", remedies.ERLANG_TERMS): (
        "在每个节点上，添加与 rabbit 的列表并列的 {aten, [{poll_interval, 1000}]}。"
    ),
    ("haproxy.closed-check-port", remedies.PROXY_PROTOCOL): _CHECK_AMQP_WITH_HEADER,
    ("haproxy.checks-another-port", remedies.PROXY_PROTOCOL): _CHECK_AMQP_WITH_HEADER,
    ("haproxy.connect-only-check", remedies.OWN_CONNECTION): (
        "让健康检查使用 AMQP 协议：在后端中添加 'option tcp-check'、指定 AMQP 端口的 'tcp-check connect port PORT'、"
        "'tcp-check send-binary 414d515000000901' 和 'tcp-check expect binary 01'。"
        "若节点要求 PROXY 协议，则为 connect 行添加 send-proxy。"
        "若该端口使用 TLS，则为该行添加 ssl，并为服务器添加 ca-file 或 'verify none'。"
    ),
    ("haproxy.sends-proxy-protocol", remedies.ERLANG_TERMS): (
        "从服务器及检查的 connect 行中删除 send-proxy 和 check-send-proxy。"
        "或在节点的 rabbit 列表中设置 {proxy_protocol, true}。"
        "此后节点会拒绝直接连接的客户端，对 AMQP 端口的检查也需要该协议头："
        "在其 connect 行添加 send-proxy，若没有该行，则为服务器添加 check-send-proxy。"
    ),
    ("deployment.unread-variable", remedies.ERLANG_TERMS): "将该设置写入节点的 Erlang 项式，并删除该环境变量。",
    ("rabbitmq.partition-strategy", remedies.STRATEGY_IN_VARIABLE): (
        "在节点的配置文件中将 cluster_partition_handling 设为 pause_minority，并至少部署三个节点。该环境变量不起作用。"
    ),
    ("deployment.removed-variable", remedies.ERLANG_TERMS): "将该设置移到节点的 Erlang 项式中，并删除该环境变量。",
    ("keepalived.master-cancels-nopreempt", remedies.DIVIDED_VIPS): f"{_USE_BACKUP}{_ENDS_DIVISION}",
    ("keepalived.delayed-preemption", remedies.DIVIDED_VIPS): f"将其替换为 nopreempt，{_USE_BACKUP}{_ENDS_DIVISION}",
    ("keepalived.preemption", remedies.DIVIDED_VIPS): f"添加 nopreempt，{_USE_BACKUP}{_ENDS_DIVISION}",
}
