"""The catalogue of scenarios, with one record for each shipped scenario.

A *promise* must hold on any stack and counts towards the result of the run. A *demonstration* applies an unsafe
setting and must observe its cost; it runs on the reference stack only. One id can have tests of both kinds: a test
overrides the kind of the record with ``rmq_scenario("V5", kind="demonstration")``.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha.errors import UserInputError

PROMISE = "promise"
DEMONSTRATION = "demonstration"
KINDS = (PROMISE, DEMONSTRATION)
PROFILES = ("gate", "nightly", "weekly")

# Values of Scenario.turn
PARTITIONS = 3
WHOLE_CLUSTER = 4
BALANCERS = 7
CLIENTS = 8
AT_THE_END = 10

PREFIX_AND_NUMBER = re.compile(r"(\D*)(\d*)")  # N13


@dataclass(frozen=True)
class Scenario:
    """A scenario id and its description."""

    id: str
    chapter: int
    """A key of ``CHAPTERS``, or 10 and above for user-defined scenarios."""
    title: str
    """What is promised or demonstrated."""
    kind: str = PROMISE
    runs_with: int | None = None
    """The chapter with which the scenario runs, if not its own."""
    profile: str | None = None
    """The smallest profile in which a shipped test checks it as a promise, or None if there is no such test.

    A run of that profile without the scenario is INCOMPLETE. Tests are selected by their ``rmq_profile`` marker.
    """
    situation: str = ""
    """The fault in at most 45 characters, worded so that it can follow "with"."""
    title_zh: str = ""
    """The title in Chinese."""

    @property
    def turn(self) -> int:
        """The chapter that determines its position in the run."""
        return self.chapter if self.runs_with is None else self.runs_with


CHAPTERS: Mapping[int, str] = {
    0: "Promises on any configuration",
    1: "Node failure",
    2: "Mirror synchronisation and promotion",
    3: "Partitions",
    4: "Whole-cluster stop and start order",
    5: "Membership, metadata, node types",
    6: "Planned maintenance",
    7: "Balancers and VIP",
    8: "Clients",
    9: "Resources and mixed load",
    10: "Your application",
}
CHAPTERS_ZH: Mapping[int, str] = {
    0: "任何配置都必须兑现的承诺",
    1: "节点故障",
    2: "镜像同步与提升",
    3: "网络分区",
    4: "整个集群的停止与启动顺序",
    5: "成员、元数据与节点类型",
    6: "计划内维护",
    7: "负载均衡器与 VIP",
    8: "客户端",
    9: "资源与混合负载",
    10: "您的应用程序",
}

# fmt: off
SHIPPED = (
    Scenario("G1", 0, "an idle client stays connected for 90 s",
             runs_with=AT_THE_END, profile="gate", situation="client idle for 90 s",
             title_zh="空闲客户端 90 秒内不断线"),
    Scenario("G2", 0, "an unresponsive client is detected in time",
             runs_with=AT_THE_END, profile="gate", situation="client unresponsive",
             title_zh="失联的客户端被及时发现"),
    Scenario("G3", 0, "each durable queue has enough replicas, all synchronised",
             profile="gate", situation="no fault",
             title_zh="每个持久队列都有应有的副本，且全部同步"),
    Scenario("G4", 0, "each durable queue survives the loss of its home node",
             profile="gate", situation="queue's home node killed",
             title_zh="每个持久队列在其所在节点故障后仍然可用"),
    Scenario("G5", 0, "the remaining brokers can serve all clients when one is down",
             profile="gate", situation="one broker down",
             title_zh="少一个节点时，其余节点能承担全部客户端"),
    Scenario("G6", 0, "connections to the entry point are served and spread across the brokers",
             profile="gate", situation="no fault",
             title_zh="经入口的连接都得到服务，并分布到各节点"),
    Scenario("G7", 0, "each balancer can carry the load when it holds the VIP",
             runs_with=BALANCERS, profile="gate", situation="VIP moved to each balancer in turn",
             title_zh="每个负载均衡器轮到时都能承担负载"),
    Scenario("G8", 0, "a returning balancer causes no further outage",
             runs_with=BALANCERS, profile="gate", situation="balancer returning",
             title_zh="负载均衡器恢复时自身不造成中断"),
    Scenario("G9", 0, "the entry point exposes no default login and no open management or statistics page",
             profile="gate", situation="no fault",
             title_zh="入口没有默认账号，也没有开放的管理或统计页面"),
    Scenario("G10", 0, "every node has the declared members, users, policies and definitions",
             profile="gate", situation="no fault (start of the run)",
             title_zh="成员、用户、策略和定义完整无缺"),
    Scenario("G11", 0, "the declared definitions survive all faults of the run",
             runs_with=AT_THE_END, profile="gate", situation="all faults healed (end of the run)",
             title_zh="文件中声明的内容在全部故障之后依然存在"),
    Scenario("G12", 0, "confirmed messages are kept for as long as a failover may take",
             profile="gate", situation="consumers absent during a failover",
             title_zh="已确认的消息在故障切换可能持续的时间内一直等待消费者"),
    Scenario("G13", 0, "the entry point has no single point of failure",
             runs_with=BALANCERS, profile="gate", situation="each proxy's host killed in turn",
             title_zh="入口没有单点故障"),
    Scenario("G14", 0, "the deployment survives the loss of one broker",
             profile="gate", situation="brokers and hosts counted",
             title_zh="部署能承受失去一个节点"),
    Scenario("G15", 0, "every route works through every broker",
             profile="gate", situation="no fault",
             title_zh="每条路由经每个节点都可用"),
    Scenario("G16", 0, "every AMQP port of the entry point serves clients while any one broker is down",
             runs_with=BALANCERS, profile="gate", situation="each broker's ports closed in turn",
             title_zh="任一节点不可用时，入口的每个 AMQP 端口都能服务客户端"),
    Scenario("G17", 0, "the certificates of every balancer and broker are within their validity period",
             profile="gate", situation="no fault",
             title_zh="每个负载均衡器和节点的证书都在有效期内"),
    Scenario("G18", 0, "a full queue behaves as defined, and its length limit outlasts a failover",
             profile="gate", situation="queues filled to their length limit",
             title_zh="队列写满后的行为符合定义，且长度上限足以撑过故障切换"),

    Scenario("G19", 0, "confirmed messages survive a power cut on the host of their queue's leader",
             runs_with=PARTITIONS, profile="gate", situation="power cut on a queue leader's host",
             title_zh="队列主副本所在主机断电后，已确认的消息不丢失"),
    Scenario("G20", 0, "after a power cut on all hosts, the stack boots with its definitions and confirmed messages",
             runs_with=WHOLE_CLUSTER, profile="gate", situation="power cut on all hosts",
             title_zh="所有主机同时断电后，集群自行启动，定义和已确认的消息不丢失"),
    Scenario("N1", 1, "a synchronised replica takes over from a killed queue leader",
             profile="gate", situation="queue leader killed",
             title_zh="主副本被强制终止后，已同步的副本接管队列"),
    Scenario("N2", 1, "a stopped queue leader hands over without message loss",
             profile="gate", situation="queue leader stopped",
             title_zh="主副本正常停止时移交队列，不丢消息"),
    Scenario("N3", 1, "killing a mirror or follower does not move the queue leader",
             profile="nightly", situation="mirror or follower killed",
             title_zh="终止镜像或跟随副本不会改变主副本"),
    Scenario("N4", 1, "a message confirmed just before the leader is killed survives",
             profile="nightly", situation="queue leader killed just after a confirm",
             title_zh="主副本被终止前刚确认的消息不会丢失"),
    Scenario("N5", 1, "clients of a killed broker reconnect, and queues led elsewhere are unaffected",
             profile="gate", situation="clients' broker killed",
             title_zh="节点被终止后其客户端重连，主副本在别处的队列不受影响"),
    Scenario("N6", 1, "a consumer with x-cancel-on-ha-failover is cancelled and can resubscribe",
             profile="weekly", situation="leader killed, x-cancel-on-ha-failover set",
             title_zh="使用 x-cancel-on-ha-failover 的消费者被取消后可重新订阅"),
    Scenario("N7", 1, "unacknowledged messages are redelivered after the leader is killed",
             profile="nightly", situation="leader killed, messages unacknowledged",
             title_zh="主副本被终止后，未确认的消息重新投递"),
    Scenario("N8", 1, "automatic acknowledgement loses in-flight messages when the leader is killed",
             kind=DEMONSTRATION, situation="leader killed, consumer using auto-ack",
             title_zh="主副本被终止时，自动确认会丢失在途消息"),
    Scenario("N10", 1, "a freeze of half the tick time stalls publishers but causes no partition",
             profile="nightly", situation="queue leader frozen briefly",
             title_zh="冻结半个心跳时限只会暂停发布，不会造成分区"),
    Scenario("N11", 1, "a quorum queue survives a freeze beyond the tick time, "
                       "and the broker rejoins (on Mnesia, after a restart)",
             profile="weekly", situation="queue leader frozen beyond the tick time",
             title_zh="冻结超过心跳时限后仲裁队列不丢消息，节点重新加入（Mnesia 上需要重启）"),
    Scenario("N13", 1, "without a majority a quorum queue confirms nothing, and it recovers without message loss",
             kind=DEMONSTRATION, profile="nightly", situation="majority of the brokers killed",
             title_zh="失去多数节点时仲裁队列不确认任何消息，恢复后不丢消息"),
    Scenario("N14", 1, "stop_app hands the queues over while the node stays reachable",
             profile="nightly", situation="queue leader stopped by stop_app",
             title_zh="stop_app 移交队列，节点仍可访问"),
    Scenario("N15", 1, "an unreplicated queue is down with its node and keeps only durable, persistent data",
             kind=DEMONSTRATION, situation="unreplicated queue's node down",
             title_zh="无副本的队列随所在节点不可用，只保留持久队列中的持久消息"),
    Scenario("N16", 1, "a queue is usable through a node other than its home node",
             profile="nightly", situation="no fault (clients on another node)",
             title_zh="通过非所在节点也能使用队列"),
    Scenario("N17", 1, "a queue leader is replaced when its host becomes unreachable",
             profile="nightly", situation="queue leader's host down",
             title_zh="主副本所在主机失联后，主副本被替换"),
    Scenario("N18", 1, "the next consumer takes over when the single active consumer's broker is killed",
             profile="nightly", situation="single active consumer's broker killed",
             title_zh="唯一活动消费者所连节点被终止后，下一个消费者接管"),
    Scenario("N19", 1, "a stream survives its leader, and its consumers resume at their offset",
             profile="weekly", situation="stream leader killed",
             title_zh="流的主副本被终止后不丢消息，消费者从原偏移量继续"),

    Scenario("S1", 2, "restarts without synchronisation lose messages if unsynchronised mirrors may be promoted",
             kind=DEMONSTRATION, situation="rolling restart, mirrors unsynchronised",
             title_zh="允许提升未同步镜像时，不同步就依次重启会丢失消息"),
    Scenario("S2", 2, "restarts keep all messages if the queue is synchronised manually in between",
             profile="gate", situation="rolling restart, manual synchronisation",
             title_zh="依次重启之间手动同步，消息全部保留"),
    Scenario("S3", 2, "restarts keep all messages with ha-sync-mode: automatic",
             profile="nightly", situation="rolling restart, automatic synchronisation",
             title_zh="ha-sync-mode 为 automatic 时，依次重启后消息全部保留"),
    Scenario("S4", 2, "ha-promote-on-failure: always promotes an empty mirror and loses all messages",
             kind=DEMONSTRATION, situation="leader killed, empty mirror promoted",
             title_zh="ha-promote-on-failure 为 always 时提升空镜像，消息全部丢失"),
    Scenario("S5", 2, "ha-promote-on-failure: when-synced leaves the queue down if no mirror is synchronised",
             kind=DEMONSTRATION, situation="leader killed, no mirror promotable",
             title_zh="ha-promote-on-failure 为 when-synced 且无已同步镜像时，队列不可用"),
    Scenario("S6", 2, "by default, stopping the leader leaves the queue down if no mirror is synchronised",
             kind=DEMONSTRATION, situation="leader stopped, no mirror synchronised",
             title_zh="默认设置下，无已同步镜像时停止主副本，队列不可用"),
    Scenario("S7", 2, "ha-promote-on-shutdown: always promotes an empty mirror when the leader stops",
             kind=DEMONSTRATION, situation="leader stopped, empty mirror promoted",
             title_zh="ha-promote-on-shutdown 为 always 时，主副本停止后提升空镜像"),
    Scenario("S8", 2, "ha-promote-on-failure: when-synced overrides ha-promote-on-shutdown: always",
             kind=DEMONSTRATION, situation="leader stopped, no mirror promotable",
             title_zh="ha-promote-on-failure 的 when-synced 优先于 ha-promote-on-shutdown 的 always"),
    Scenario("S9", 2, "killing the leader during synchronisation leaves an empty mirror",
             kind=DEMONSTRATION, situation="leader killed during synchronisation",
             title_zh="同步途中终止主副本，只留下空镜像"),
    Scenario("S10", 2, "a queue with ha-mode: exactly 2 gets a new, unsynchronised mirror when its mirror is killed",
             profile="gate", situation="only mirror of a queue killed",
             title_zh="ha-mode 为 exactly 2 的队列在镜像被终止后获得未同步的新镜像"),
    Scenario("S11", 2, "a stopped mirror takes over with all messages after forget_cluster_node --offline",
             profile="weekly", situation="leader lost while its mirrors are stopped",
             title_zh="执行 forget_cluster_node --offline 后，已停止的镜像带着全部消息接管"),
    Scenario("S12", 2, "replicas follow a mirroring policy that is set, changed and removed under load",
             profile="nightly", situation="mirroring policy changed under load",
             title_zh="带负载设置、修改、删除镜像策略时，副本随之变化"),
    Scenario("S13", 2, "a policy whose pattern does not match a queue leaves it unmirrored",
             kind=DEMONSTRATION, situation="policy pattern not matching the queue",
             title_zh="策略的匹配模式与队列不符时，队列没有镜像"),
    Scenario("S14", 2, "acknowledged and purged messages do not reappear after a failover",
             profile="nightly", situation="leader killed after acks and a purge",
             title_zh="已确认或已清空的消息在故障切换后不会重现"),

    Scenario("P1", 3, "with ignore, the cluster stays split until one side restarts and loses its data",
             kind=DEMONSTRATION, situation="one broker isolated (ignore)",
             title_zh="策略为 ignore 时集群保持分裂，直到一侧重启并丢失其数据"),
    Scenario("P2", 3, "an isolated broker pauses and its clients continue on other brokers",
             profile="gate", situation="one broker isolated",
             title_zh="被隔离的节点暂停，其客户端转到其他节点"),
    Scenario("P3", 3, "messages confirmed by an isolated broker survive, except on new channels to mirrored queues",
             profile="gate", situation="broker isolated, clients still publishing",
             title_zh="被隔离节点确认的消息不会丢失（镜像队列上新开的信道除外）"),
    Scenario("P4", 3, "autoheal discards messages that the losing side confirmed",
             kind=DEMONSTRATION, situation="one broker isolated (autoheal)",
             title_zh="autoheal 丢弃落败一侧已确认的消息"),
    Scenario("P5", 3, "autoheal lets a single broker win if it has the most clients",
             kind=DEMONSTRATION, situation="busiest broker isolated (autoheal)",
             title_zh="autoheal 让客户端最多的单个节点获胜"),
    Scenario("P6", 3, "pause_if_all_down pauses healthy brokers when the only listed node is killed",
             kind=DEMONSTRATION, situation="only pause_if_all_down node killed",
             title_zh="pause_if_all_down 所列的唯一节点被终止后，正常节点也暂停"),
    Scenario("P7", 3, "clients are served again after a partial partition, without message loss",
             profile="gate", situation="link between two brokers cut",
             title_zh="部分分区之后客户端恢复服务，不丢消息"),
    Scenario("P14", 3, "the cluster tolerates 200 ms of latency and recovers from a one-way partition",
             profile="nightly", situation="broker links slow or one-way",
             title_zh="集群能承受 200 毫秒延迟，并能从单向分区中恢复"),
    Scenario("P16", 3, "clients are served while a broker behind the balancer is isolated",
             profile="gate", situation="broker isolated behind the balancer",
             title_zh="负载均衡器后面的节点被隔离时，客户端仍得到服务"),
    Scenario("P17", 3, "the cluster recovers by itself after a broker's inter-node connections are closed",
             profile="weekly", situation="inter-node connections closed",
             title_zh="节点间连接被同时关闭后，集群自行恢复"),

    Scenario("B1", 4, "a cluster started in reverse stop order keeps all data",
             profile="gate", situation="cluster restarted in reverse order",
             title_zh="按停止的相反顺序启动集群，数据全部保留"),
    Scenario("B2", 4, "the first broker stopped cannot boot alone, and logs the reason",
             kind=DEMONSTRATION, situation="first-stopped broker started alone",
             title_zh="最先停止的节点无法单独启动，并记录原因"),
    Scenario("B3", 4, "the first broker stopped waits for the last one, then all rejoin",
             profile="gate", situation="cluster restarted, last broker late",
             title_zh="最先停止的节点等待最后停止的节点，随后全部加入"),
    Scenario("B4", 4, "brokers started in stop order serve no clients until the last one is up",
             profile="weekly", situation="cluster restarted in stop order",
             title_zh="按停止顺序启动时，最后一个节点启动前不提供服务"),
    Scenario("B5", 4, "a cluster stopped and started all at once boots with every queue running",
             profile="nightly", situation="cluster restarted all at once",
             title_zh="集群同时停止再同时启动后，所有队列正常运行"),
    Scenario("B6", 4, "after all brokers are killed, a lone broker waits for the others and no message is lost",
             profile="nightly", situation="all brokers killed, one started alone",
             title_zh="所有节点被强制终止后，单独启动的节点等待其他节点，不丢消息"),
    Scenario("B7", 4, "confirmed persistent messages survive killing all brokers at once",
             profile="gate", situation="all brokers killed",
             title_zh="同时终止全部节点后，已确认的持久消息不会丢失"),
    Scenario("B8", 4, "force_boot discards everything that happened after that broker stopped",
             kind=DEMONSTRATION, situation="first-stopped broker forced to boot",
             title_zh="force_boot 丢弃该节点停止之后的全部变更"),
    Scenario("B9", 4, "the cluster boots after forgetting a lost broker, and a blank node replaces it",
             profile="weekly", situation="last running broker lost permanently",
             title_zh="移除永久丢失的节点后集群能启动，并由空白节点替代"),
    Scenario("B10", 4, "a broker killed while booting joins the cluster on its next start",
             profile="weekly", situation="broker killed while booting",
             title_zh="启动途中被终止的节点再次启动后能加入集群"),
    Scenario("B11", 4, "a RAM node cannot boot first, and logs the reason",
             kind=DEMONSTRATION, situation="RAM node started first",
             title_zh="内存节点无法最先启动，并记录原因"),
    Scenario("B12", 4, "a restart keeps only durable objects, persistent messages and quorum queue contents",
             kind=DEMONSTRATION, situation="cluster restarted, some data transient",
             title_zh="重启后只保留持久对象、持久消息和仲裁队列的全部内容"),
    Scenario("B13", 4, "a single broker keeps only durable objects and persistent messages across a restart",
             profile="gate", situation="single broker restarted",
             title_zh="单节点重启后只保留持久对象和持久消息"),
    Scenario("B14", 4, "a classic queue loses confirmed persistent messages in a power cut", DEMONSTRATION,
             situation="power cut on all hosts",
             title_zh="断电时经典队列丢失已确认的持久消息"),

    Scenario("C2", 5, "RAM nodes keep serving without the only disc node, but new declarations are not persisted",
             kind=DEMONSTRATION, profile="weekly", situation="only disc node killed",
             title_zh="唯一的磁盘节点故障后内存节点继续服务，但新的声明不会持久化"),
    Scenario("C3", 5, "with one of two disc nodes down, the cluster serves clients and persists declarations",
             profile="weekly", situation="one of two disc nodes killed",
             title_zh="两个磁盘节点之一故障后，集群继续服务并持久化声明"),
    Scenario("C4", 5, "a broker can leave the cluster by reset and rejoin under load",
             profile="nightly", situation="broker reset and rejoined",
             title_zh="节点可以带负载通过 reset 离开集群并重新加入"),
    Scenario("C5", 5, "a blank broker replaces a dead one under load, and every queue regains its replicas",
             profile="nightly", situation="dead broker replaced by a blank one",
             title_zh="带负载用空白节点替换故障节点，每个队列恢复全部副本"),
    Scenario("C7", 5, "a broker with a different Erlang cookie is rejected, and its peers log the reason",
             profile="nightly", situation="broker restarted with another cookie",
             title_zh="Erlang cookie 不一致的节点被拒绝，其他节点记录原因"),
    Scenario("C8", 5, "changing a node's type keeps replicated data and loses data held only on that node",
             profile="weekly", situation="node type changed between RAM and disc",
             title_zh="切换节点类型时保留有副本的数据，丢失仅在该节点上的数据"),
    Scenario("C9", 5, "definitions declared while a node is down reach every node",
             profile="gate", situation="definitions declared while a node is down",
             title_zh="节点故障期间声明的定义最终出现在每个节点上"),
    Scenario("C10", 5, "resetting a broker loses the data held only on that broker",
             kind=DEMONSTRATION, situation="broker reset",
             title_zh="重置节点会丢失仅在该节点上的数据"),
    Scenario("C11", 5, "faults in one virtual host do not affect clients of another",
             profile="nightly", situation="faults in another virtual host",
             title_zh="一个虚拟主机的故障不影响另一个虚拟主机的客户端"),
    Scenario("C12", 5, "RAM nodes serve clients and keep persistent messages across a restart",
             profile="weekly", situation="queue's RAM node restarted",
             title_zh="内存节点能服务客户端，重启后保留持久消息"),
    Scenario("C13", 5, "the last disc node cannot leave, and a RAM node can join through another RAM node",
             profile="weekly", situation="last disc node asked to leave",
             title_zh="最后一个磁盘节点不能离开，内存节点可通过另一个内存节点加入"),
    Scenario("C14", 5, "the cluster name is the same on every node and through the entry point after a restart",
             profile="gate", situation="cluster renamed and restarted",
             title_zh="重启后，集群名称在每个节点和经入口都一致"),
    Scenario("C15", 5, "a wrong cookie, cookie file mode or host name is rejected with a reason",
             profile="weekly", situation="wrong cookie, file mode or host name",
             title_zh="错误的 cookie、cookie 文件权限或主机名被拒绝，并给出原因"),

    Scenario("R1", 6, "a rolling restart under load loses no messages",
             profile="nightly", situation="brokers restarted one by one",
             title_zh="带负载滚动重启全部节点，不丢消息"),
    Scenario("R4", 6, "a drained broker hands over its clients and quorum queue leaders, and serves again when revived",
             profile="nightly", situation="broker drained and revived",
             title_zh="进入维护模式的节点移交客户端和仲裁队列主副本，恢复后重新提供服务"),
    Scenario("R6", 6, "a rebalance under load spreads the quorum queue leaders without message loss",
             profile="nightly", situation="queue leaders rebalanced",
             title_zh="带负载重新均衡仲裁队列主副本，不丢消息"),
    Scenario("R7", 6, "the change rolls out to the running stack, one host at a time, without loss or a long outage",
             profile="gate", situation="change rolled out and back",
             title_zh="变更逐台应用到运行中的系统，不丢消息，也没有长时间中断"),
    Scenario("R8", 6, "a shovel migrates a mirrored queue to a quorum queue under load without message loss",
             profile="weekly", situation="queue migrated to a quorum queue",
             title_zh="带负载用 shovel 将镜像队列迁移到仲裁队列，不丢消息"),
    Scenario("R9", 6, "a rolling upgrade under load upgrades every broker without message loss",
             profile="gate", situation="brokers upgraded one by one",
             title_zh="带负载滚动升级全部节点，不丢消息"),
    Scenario("R10", 6, "the rolled-out stack has the same state as a fresh boot of the new files",
             profile="gate", situation="change rolled out and back",
             title_zh="变更应用后的状态与用新文件全新启动的状态相同"),
    Scenario("R11", 6, "the change rolls back, one host at a time, without a long outage",
             profile="gate", situation="change rolled out and back",
             title_zh="变更可以逐台回滚，没有长时间中断"),

    Scenario("H1", 6, "the service manager restarts a killed broker, HAProxy and keepalived",
             profile="gate", situation="each program killed in turn",
             title_zh="服务管理器重新启动被强制终止的节点、HAProxy 和 keepalived"),
    Scenario("H2", 6, "each host serves again by itself after a reboot",
             profile="gate", situation="each host rebooted in turn",
             title_zh="每台主机重启后自行恢复服务"),
    Scenario("H3", 6, "the VIP moves to each balancer through its firewall",
             runs_with=AT_THE_END, profile="gate", situation="keepalived stopped on each balancer",
             title_zh="VIP 能穿过防火墙转移到每个负载均衡器"),
    Scenario("V1", 7, "the VIP fails over when keepalived is stopped",
             profile="gate", situation="keepalived stopped on the VIP holder",
             title_zh="keepalived 正常停止后 VIP 切换"),
    Scenario("V2", 7, "the VIP fails over exactly once when its host is killed",
             profile="gate", situation="VIP holder's host killed",
             title_zh="持有 VIP 的主机被终止后，VIP 只切换一次"),
    Scenario("V3", 7, "killing keepalived leaves the VIP on two hosts until keepalived restarts",
             kind=DEMONSTRATION, profile="nightly", situation="keepalived killed on the VIP holder",
             title_zh="强制终止 keepalived 后两台主机同时持有 VIP，直到它重新启动"),
    Scenario("V4", 7, "the VIP fails over when HAProxy is killed",
             profile="gate", situation="HAProxy killed on the VIP holder",
             title_zh="HAProxy 被终止后 VIP 切换"),
    Scenario("V5", 7, "the VIP leaves a frozen HAProxy, provided that the check requires a response",
             profile="nightly", situation="HAProxy frozen on the VIP holder",
             title_zh="只要健康检查要求应答，HAProxy 冻结后 VIP 就会切换"),
    Scenario("V6", 7, "both balancers hold the VIP while VRRP is blocked, and only one afterwards",
             kind=DEMONSTRATION, profile="gate", situation="VRRP blocked between the balancers",
             title_zh="VRRP 中断期间两个负载均衡器都持有 VIP，恢复后只剩一个"),
    Scenario("V8", 7, "a returning balancer interrupts clients again only if it preempts",
             profile="nightly", situation="failed balancer returning",
             title_zh="恢复的负载均衡器只有在抢占时才会再次中断客户端"),
    Scenario("V10", 7, "reloading HAProxy keeps the established sessions and the VIP",
             profile="nightly", situation="HAProxy reloaded",
             title_zh="重新加载 HAProxy 不会中断已有会话，VIP 不切换"),
    Scenario("V11", 7, "HAProxy marks a killed broker down, and only that broker's sessions end",
             profile="gate", situation="broker killed behind the balancers",
             title_zh="HAProxy 将被终止的节点标记为不可用，只有该节点的会话中断"),
    Scenario("V12", 7, "HAProxy marks a frozen broker down, and its clients move to other brokers",
             runs_with=PARTITIONS, profile="gate", situation="broker frozen behind the balancers",
             title_zh="HAProxy 将冻结的节点标记为不可用，其客户端转到其他节点"),
    Scenario("V17", 7, "clients return without message loss when one proxy starts after all were down",
             profile="nightly", situation="all proxies killed, one started again",
             title_zh="全部代理故障后只要一个恢复，客户端即可恢复，不丢消息"),
    Scenario("V18", 7, "new connections are spread across all brokers before and after a broker failure",
             profile="nightly", situation="broker killed and restarted",
             title_zh="节点故障前和恢复后，新连接都分布到各节点"),
    Scenario("V19", 7, "the management API accepts logins through the VIP across failovers",
             profile="nightly", situation="VIP moved, management API in use",
             title_zh="故障切换前后都能经 VIP 登录管理 API"),
    Scenario("V20", 7, "HAProxy's statistics page shows the actual state of each broker",
             profile="nightly", situation="broker killed, statistics page watched",
             title_zh="HAProxy 统计页面反映每个节点的真实状态"),
    Scenario("V21", 7, "the keepalived notify script records every transition in order",
             profile="nightly", situation="VIP moved, notify script watched",
             title_zh="keepalived 通知脚本按顺序记录每次切换"),
    Scenario("V23", 7, "HAProxy logs every broker state change and every client session",
             profile="nightly", situation="broker killed, HAProxy log watched",
             title_zh="HAProxy 日志记录每次后端切换和每个客户端会话"),

    Scenario("K1", 8, "a publish interrupted before its confirm has an unknown outcome until it is republished",
             profile="gate", situation="connection lost before a confirm",
             title_zh="确认前连接中断的发布结果未知，重新发布后才确定"),
    Scenario("K4", 8, "a consumer resubscribes after losing its broker or the VIP, leaving no stale consumer",
             profile="nightly", situation="consumer's connection lost",
             title_zh="失去节点或 VIP 的消费者重新订阅，不留下残余消费者"),
    Scenario("K7", 8, "at-least-once dead-lettering loses no messages during a partition",
             profile="weekly", situation="dead-lettering queue's leader isolated",
             title_zh="网络分区期间，至少一次的死信转发不丢消息"),
    Scenario("K9", 8, "clients reconnect in time using a node list, a short-lived DNS name or the entry point",
             profile="nightly", situation="clients' broker killed",
             title_zh="客户端通过节点列表、短 TTL 的 DNS 或入口都能及时重连"),
    Scenario("K11", 8, "unsafe client settings lose messages where a careful client loses none",
             kind=DEMONSTRATION, profile="nightly", situation="broker of unsafe clients killed",
             title_zh="不安全的客户端设置会丢消息，谨慎的客户端不会"),
    Scenario("K12", 8, "a publisher with default settings recovers from a killed leader (on 3.x it may stall)",
             profile="gate", situation="leader killed, publisher using defaults",
             title_zh="使用默认设置的发布者在主副本被终止后恢复（3.x 上可能停滞）"),

    Scenario("L1", 9, "a memory alarm on one broker blocks all publishers but no consumers",
             profile="nightly", situation="memory alarm on one broker",
             title_zh="一个节点的内存告警阻塞所有发布者，但不阻塞消费者"),
    Scenario("L2", 9, "a disk alarm blocks publishers on every broker, including one that restarts meanwhile",
             profile="nightly", situation="queue leader killed during a disk alarm",
             title_zh="磁盘告警阻塞所有节点上的发布者，包括期间重启的节点"),
    Scenario("L6", 9, "1,000 clients reconnect in time after the VIP moves",
             profile="nightly", situation="VIP holder killed under 1,000 clients",
             title_zh="VIP 漂移后，1,000 个客户端及时重新连接"),
    Scenario("L8", 9, "random combinations of faults lose no confirmed message, and the stack recovers from each",
             situation="random combinations of faults",
             title_zh="随机组合的故障不丢失已确认的消息，且系统每次都能恢复"),
    Scenario("L10", 9, "a backlog of 100,000 messages survives a leader kill and a cluster restart",
             profile="weekly", situation="leader kill and restart with a large backlog",
             title_zh="100,000 条积压消息在主副本被终止和集群重启后全部保留"),
    Scenario("L11", 9, "a schedule of faults loses no confirmed message, and the stack recovers",
             situation="replay of a schedule",
             title_zh="按计划注入的故障不丢失已确认的消息，且系统能够恢复"),
    Scenario("L12", 9, "when a backlog fills a disk, the alarm blocks publishers before it is full",
             profile="nightly", situation="disk filling up",
             title_zh="积压消息占满磁盘之前，告警先阻塞发布者"),
    Scenario("L13", 9, "a full disk loses no confirmed message, and its broker rejoins once it is freed and restarted",
             profile="nightly", situation="disk full for 15 s",
             title_zh="磁盘写满不丢失已确认的消息，释放空间并重启后节点重新加入"),
    Scenario("L14", 9, "a leader's stalled disk loses no confirmed message, and clients resume afterwards",
             profile="nightly", situation="disk stalled for 30 s",
             title_zh="主副本的磁盘停顿时已确认的消息不丢失，之后客户端恢复"),

    Scenario("A1", 10, "the application recovers when the broker that it is connected to is killed",
             runs_with=CLIENTS, profile="gate", situation="application's broker killed",
             title_zh="应用程序所连节点被终止后，应用程序恢复工作"),
    Scenario("A2", 10, "the application recovers when the leader of its queue is killed",
             runs_with=CLIENTS, profile="gate", situation="application's queue leader killed",
             title_zh="应用程序所用队列的主副本被终止后，应用程序恢复工作"),
    Scenario("A3", 10, "the application recovers when its broker is silently isolated",
             runs_with=CLIENTS, profile="gate", situation="application's broker silently isolated",
             title_zh="应用程序所连节点被静默隔离后，应用程序恢复工作"),
    Scenario("A4", 10, "the application recovers when the VIP holder is killed",
             runs_with=BALANCERS, profile="gate", situation="VIP holder killed under the application",
             title_zh="持有 VIP 的主机被终止后，应用程序恢复工作"),
    Scenario("A5", 10, "the application recovers from a restart of the whole cluster",
             runs_with=CLIENTS, profile="gate", situation="cluster restarted under the application",
             title_zh="整个集群重启后，应用程序恢复工作"),
    Scenario("A6", 10, "the application recovers from a memory alarm",
             runs_with=CLIENTS, profile="gate", situation="application blocked by a memory alarm",
             title_zh="内存告警解除后，应用程序恢复工作"),
    Scenario("A7", 10, "an application that starts while the brokers are down works once they are up",
             runs_with=CLIENTS, profile="gate", situation="application started before the brokers",
             title_zh="在节点全部停止时启动的应用程序，在节点启动后开始工作"),
)
# fmt: on

# Ids without a shipped test. Markers, agreements and stored runs may use them; reports then show the test's name.
_RESERVED = (
    (1, PROMISE, "N9 N12"),
    (3, PROMISE, "P8 P9 P10 P12 P13 P15"),
    (5, DEMONSTRATION, "C1 C6"),
    (5, PROMISE, "C16"),
    (6, PROMISE, "R3 R5"),
    (6, DEMONSTRATION, "R2"),
    (7, DEMONSTRATION, "V7"),
    (7, PROMISE, "V9 V13 V14 V15 V16 V22 V24 V25 V26 V27"),
    (8, PROMISE, "K2 K3 K8 K10"),
    (8, DEMONSTRATION, "K5"),
    (9, PROMISE, "L5 L9"),
)


def _index_scenarios() -> dict[str, Scenario]:
    """Return the reserved and the shipped scenarios by id."""
    scenarios = {}
    for chapter, kind, names in _RESERVED:
        for name in names.split():
            scenarios[name] = Scenario(id=name, chapter=chapter, title="", kind=kind)
    for scenario in SHIPPED:
        scenarios[scenario.id] = scenario
    return scenarios


CATALOGUE: Mapping[str, Scenario] = _index_scenarios()


def list_promises(profile: str) -> tuple[str, ...]:
    """Return the ids of the promises that a complete run of the profile checks, including those of smaller profiles."""
    ids: list[str] = []
    for included_profile in PROFILES[: PROFILES.index(profile) + 1]:
        ids.extend(scenario.id for scenario in SHIPPED if scenario.profile == included_profile)
    return tuple(ids)


def find(name: str, more: Mapping[str, Scenario] | None = None) -> Scenario:
    """Return the scenario with this id from ``more`` (user-defined) or the catalogue, or raise UserInputError."""
    known = {**CATALOGUE, **(more or {})}
    if name in known:
        return known[name]

    similar = difflib.get_close_matches(str(name).upper(), known, n=3, cutoff=0.5)
    remedy = "write " + " or ".join(similar) if similar else "add your own ids with the hook pytest_rmqha_scenarios"
    raise UserInputError("marker rmq_scenario: id", repr(name), "an id of the catalogue, such as G4", remedy)


def order(name: str) -> tuple[str, int]:
    """Return a sort key that puts N2 before N10."""
    match = PREFIX_AND_NUMBER.fullmatch(name)
    if match is None:
        return name, 0
    prefix, number = match.groups()
    return prefix, int(number or 0)


def place(name: str) -> tuple[int, tuple[str, int]]:
    """Return a sort key that orders ids by chapter and number, with user-defined ids last."""
    scenario = CATALOGUE.get(name)
    chapter = scenario.chapter if scenario else max(CHAPTERS) + 1
    return chapter, order(name)


# Released names.
promised = list_promises
