# Why each rule may call a finding a defect, which blocks a pull request. Without a basis, it must be a risk.
# The entries are model-labelled. tests/unit/project/test_defect_basis.py checks the runs, but not the sources.
#
# mutants: cases in results.json that have shown the harm
# stacks:  for a stack in gate_results.json, the promise that it has failed
# source:  the program's documentation or source code
# note:    what that says, and the versions and values to which the defect is limited

definitions.binding-without-queue:
  source: imports into RabbitMQ 3.10.8, 4.0.5 and 4.3.6
  note: The first drops the binding silently, and the others refuse the file. It is a risk if a set-up step was not read.

definitions.classic-queue:
  stacks: {one-proxy: G3}
  source: RabbitMQ 4.0.1 release notes
  note: Mirroring was removed in 4.0.

definitions.mirrored-queues:
  source: the races in docs/known-behaviour.md, observed on RabbitMQ 3.10.8
  note: It is a risk if the policy matches none of the declared queues.

definitions.acknowledges-early:
  source: rabbitmq.com/docs/shovel-dynamic
  note: With on-publish and no-ack, messages may be lost if a broker fails. It is a risk for a federation upstream.

definitions.held-dead-letter-cycle:
  source: rabbit_fifo_dlx_worker.erl, and a cycle on RabbitMQ 4.2.5
  note: The last queue of the cycle keeps the message if it dead-letters at least once. A long cycle is a risk.

definitions.ignored-type:
  source: add_queue_int in rabbit_definitions.erl, and an import into RabbitMQ 4.2.5
  note: Only the arguments and the default type decide. It is a defect if the classic queue then has one copy.

definitions.dead-letter-cycle:
  source: rabbitmq.com/docs/dlx
  note: A cycle without a rejection drops the message. One that outlasts an outage is a risk.

definitions.declared-before-clustering:
  mutants: [quorum-loaded-alone]
  source: RabbitMQ 4.0.5 and 4.3.0, rabbit_definitions.erl
  note: Only target_cluster_size_hint delays the import of queues.

definitions.downgraded-dead-lettering:
  source: rabbitmq.com/docs/quorum-queues, and dlh in rabbit_quorum_queue.erl
  note: From 3.10 on, at-least-once needs reject-publish, even without a length limit. The broker warns of the fallback.

definitions.drops-messages:
  mutants: [P26, P26a]
  source: rabbitmq.com/docs/maxlength and /ttl
  note: TTLs of 3 s and 60 s were run. A full queue drops its head, and an unused one expires.

definitions.hidden-dead-lettering:
  source: rabbitmq.com/docs/parameters and rabbitmq.com/docs/maxlength
  note: Only one policy applies to a queue, and a full one drops its head by default. Without a length limit, it is a risk.

definitions.invalid-json:
  source: RabbitMQ 3.10.8 and 4.3.5, rabbit_json.erl
  note: The decoder returns an error.

definitions.manual-sync:
  mutants: [P02]
  source: rabbitmq.com/docs/3.13/ha
  note: The run had the default, which is manual.

definitions.mirroring-removed:
  mutants: [P10]
  note: A defect if it is loaded at boot (4.1.3 and 4.2.5 did not boot), and from 4.3 on. Otherwise a risk.

definitions.missing-key:
  source: RabbitMQ 3.10.8 and 4.3.5, rabbit_auth_backend_internal.erl and rabbit_definitions.erl
  note: A user fails with tags_not_present. A missing key of a permission or policy is passed on as undefined.

definitions.no-automatic-sync:
  mutants: [P02]
  source: rabbitmq.com/docs/3.13/ha
  note: By default, a new mirror gets no existing messages.

definitions.not-durable:
  mutants: [P23]
  source: rabbitmq.com/docs/queues
  note: A transient queue is deleted when its node boots.

definitions.single-copy:
  mutants: [P01]

definitions.single-vhost-export:
  source: RabbitMQ 4.3.5, rabbit_definitions.erl
  note: any_orphaned_in_doc refuses it. Releases without that check get a warning.

definitions.small-quorum:
  mutants: [P19]
  source: rabbitmq.com/docs/quorum-queues
  note: One member was run. Two tolerate no failure either.

definitions.two-passwords:
  source: RabbitMQ 3.10.8 and 4.3.5, rabbit_auth_backend_internal.erl
  note: It fails with both_password_and_password_hash_are_provided.

definitions.undefined-reference:
  source: RabbitMQ 3.10.8 and 4.3.5, rabbit_auth_backend_internal.erl
  note: A permission needs its user and its vhost.

definitions.unmirrored-queue:
  mutants: [R15, P05, P08, P09]

definitions.voided-policy:
  source: RabbitMQ 3.10.8 and 4.2.5 in tests/contract/test_broker_model.py, and rabbit_queue_type.erl
  note: The queue reports no such policy, and drops its dead letters. Without a length limit, it is a risk.

definitions.wrong-encoding:
  source: RabbitMQ 3.10.8 and 4.3.5, rabbit_json.erl and rabbit_definitions.erl
  note: The strict thoas replaced jsx, and only late releases call strip_bom.

definitions.wrong-structure:
  source: RabbitMQ 3.10.8 and 4.3.5, rabbit_definitions.erl
  note: An entry that is not an object is never imported, although the broker may skip it and boot.

deployment.changing-node-name:
  source: The official image's README, Running the daemon
  note: Data is stored by node name, which has a random host name by default.

deployment.command-forces-boot:
  source: rabbitmq.com/docs/clustering
  note: As rabbitmq.force-boot, whose mutant has shown the loss. It is a risk under a condition that may not hold.

deployment.conflicting-addresses:
  source: hosts(5)
  note: A host resolves a name by its own file. It is a risk if the host has several addresses in another network.

deployment.data-erased-at-start:
  source: rabbitmq.com/docs/clustering
  note: A reset deletes all of a node's data.

deployment.data-not-kept:
  source: docs.docker.com/reference/cli/docker/compose/down
  note: The next up does not mount an anonymous volume.

deployment.different-cookie-files:
  source: rabbitmq.com/docs/clustering
  note: Every node needs the same cookie. A broker with -setcookie or RABBITMQ_ERLANG_COOKIE is left out.

deployment.mirrors-queues:
  source: the races in docs/known-behaviour.md, observed on RabbitMQ 3.10.8
  note: A command in a README is a risk.

deployment.release-loses-messages:
  source: rabbitmq-server pull request 13326, and handle_follower in ra_server.erl of Ra 2.7.3 and 2.15.1
  note: Observed on 4.0.5. It is a risk if the release is not stated, or only as 4.0.

deployment.different-cookies:
  source: rabbitmq.com/docs/clustering
  note: Every node needs the same cookie, and a missing one is random.

deployment.pod-loses-data:
  source: rabbitmq.com/docs/install-kubernetes-diy
  note: The data needs a persistent volume and a stable host name.

deployment.pod-start-order:
  source: rabbitmq.com/docs/clustering, for 3.13 and 4.2
  note: OrderedReady deadlocks with a probe that needs a booted node.

deployment.service-hides-peers:
  source: kubernetes.io/docs/concepts/services-networking/dns-pod-service, and rabbitmq.com/docs/clustering
  note: >-
    A pod has a record only when it is ready, unless its Service sets publishNotReadyAddresses, and a restarted broker
    boots only once it has reached its peers. It was not run on Kubernetes. It is a risk if the probe is not understood.

deployment.standby-cannot-bind:
  source: ip-sysctl in the documentation of Linux, and the manual of HAProxy for bind
  note: >-
    Binding a foreign address fails without ip_nonlocal_bind or "transparent". It is a risk if no file sets the value,
    and nothing is reported if keepalived may start HAProxy only on the holder.

deployment.shared-data-folder:
  source: rabbitmq.com/docs/production-checklist
  note: Nodes must never share a data directory.

deployment.removed-variable:
  source: docker-entrypoint.sh of the official image, 3.9 and June 2026
  note: It exits if one of its deprecatedEnvVars is set. With another entrypoint, this is at most a risk.

deployment.port-of-broker:
  source: Linux's socket(7) on SO_REUSEADDR, and a run with RabbitMQ 4.3.6, whose boot failed with eaddrinuse
  note: It is a risk if the broker's configuration was not read.

deployment.proxy-with-one-broker:
  source: HAProxy 2.6 manual, server
  note: Only behind a VIP whose checks are all known to observe nothing but HAProxy itself.

deployment.single-proxy:
  stacks: {one-proxy: G13}

deployment.too-few-brokers:
  source: rabbitmq.com/docs/clustering and /quorum-queues
  note: One of two nodes is no majority.

haproxy.address-in-heading:
  source: HAProxy 1.6 to 2.7, the configuration parser
  note: HAProxy 3.0.11 refuses the file. It is a defect only if the image's tag states the version.

definitions.lost-dead-letter-route:
  source: rabbitmq.com/docs/dlx
  note: It is reported only if the deployed files or the agreement show that the queue had a route.

definitions.reserved-dead-letter-exchange:
  source: rabbitmq-server issue 2606, and check_name in rabbit_channel.erl
  note: Only the management API and permissions call the default exchange amq.default. No client can declare that name.

definitions.unbound-dead-letter-route:
  source: rabbitmq.com/docs/dlx
  note: It is a defect only if the deployed files or the agreement show that the route had a binding.

files.byte-order-mark:
  source: haproxy -c of HAProxy 2.6 and 3.2
  note: Both refuse a mark, also before a comment or on an empty line. For other programs it is a warning.

haproxy.bind-misses-vip:
  mutants: [H20]

haproxy.broken-structure:
  source: HAProxy 2.6, cfgparse.c
  note: An unmatched .if or .endif and an unknown keyword are refused.

haproxy.check-plugin-missing:
  source: rabbitmq.com/docs/management and /plugins
  note: Nothing listens on the management port without the plugin. A container may enable it in its start script.

haproxy.check-user-missing:
  source: rabbitmq.com/docs/management and /definitions
  note: The API answers an unknown user with 401, and an export of the whole cluster has every internal user.

haproxy.check-without-login:
  source: RabbitMQ 3.10.8 and 4.3.5, rabbit_mgmt_wm_*.erl
  note: The endpoints without is_authorized, /api/index.html and the method OPTIONS are exempt.

haproxy.closed-server-port:
  source: rabbitmq.com/docs/networking
  note: A broker opens only its listeners. It is a risk unless all their settings were read.

haproxy.connect-only-check:
  mutants: [H02, H02c]

haproxy.duplicate-name:
  source: HAProxy 2.0 and 3.3, cfg_parse_listen and check_config_validity
  note: A defect only if the user's version is known, and refuses it.

haproxy.http-check-of-amqp:
  source: HAProxy 2.6 manual, option httpchk; RabbitMQ 3.10.8 and 4.3.5, rabbit_reader.erl
  note: The check needs status 2xx or 3xx, and the broker refuses with bad_header.

haproxy.http-mode:
  mutants: [H12]

haproxy.long-check-timeout:
  mutants: [H03c, H03d]
  note: A defect only if the earliest detection misses the default objective.

haproxy.no-redispatch:
  mutants: [H17b]
  note: The dead broker stayed UP for 25 s and for up to 15 s. Less is a risk, because H17 passed.

haproxy.no-shutdown-sessions:
  mutants: [H04, H04b]

haproxy.read-only-check:
  mutants: [R05, H02b]
  note: Only with a metadata store that needs a majority.

haproxy.rejects-clients:
  source: HAProxy 2.6 manual, tcp-request connection reject
  note: Only without a condition or an earlier accept.

haproxy.removed-keyword:
  source: HAProxy 1.6 to 2.7, the configuration parser
  note: A defect only if the image's tag states a version that refuses it.

haproxy.check-lacks-proxy-header:
  source: HAProxy 2.6 to 3.5, tcpcheck_eval_connect in src/tcpcheck.c and init_srv_check in src/check.c
  note: Tried with HAProxy 2.6.12 and RabbitMQ 4.2.5. A check that awaits no reply passes.

haproxy.check-mismatches-tls:
  source: HAProxy 2.6 to 3.5, tcpcheck_eval_connect in src/tcpcheck.c and init_srv_check in src/check.c
  note: Tried with HAProxy 2.6.12 and RabbitMQ 4.2.5. Only if the folder has the brokers' settings.

haproxy.check-sends-proxy-header:
  source: HAProxy 2.6 to 3.5, tcpcheck_eval_connect in src/tcpcheck.c
  note: Tried with HAProxy 2.6.12 and RabbitMQ 4.2.5. Only for the management port.

haproxy.sends-proxy-protocol:
  mutants: [R22a]

haproxy.server-keeps-sessions:
  mutants: [H04]
  source: HAProxy 2.6 manual, on-marked-down
  note: The run lacked it on every server. It is an option of each, and off by default.

haproxy.short-idle-timeout:
  mutants: [H05, H07]
  source: rabbitmq.com/docs/heartbeats
  note: Heartbeats are sent at half their timeout. A longer idle timeout is a risk.

haproxy.short-tunnel-timeout:
  source: HAProxy 2.6 manual, timeout tunnel; rabbitmq.com/docs/heartbeats
  note: It supersedes the client and server timeouts, so it has their threshold.

haproxy.slow-check:
  mutants: [H03, H03b]
  note: A defect only if the earliest detection misses the default objective.

haproxy.unchecked-server:
  mutants: [H01]
  source: HAProxy 2.6 manual, check
  note: The run stops at its start. An unchecked server always counts as available.

haproxy.invalid-duration:
  source: haproxy -c of HAProxy 2.6
  note: It refuses 5S, 1.5s and -1, also as the value of a variable. It reads 5sec as 5s with a warning, and so does the source of 3.5.

keepalived.misspelt-block:
  source: keepalived -t of keepalived 2.2.7
  note: It reports Vrrp_instance, and each line of that block, as an unknown keyword.

haproxy.misspelt-keyword:
  source: haproxy -c of HAProxy 2.6
  note: It refuses Listen, lisen, option TCP-check, mode TCP, and a no-break space after a keyword.

haproxy.undefined-backend:
  source: HAProxy 2.6, cfgparse.c
  note: It is refused as "unable to find required default_backend".

haproxy.wrong-amqp-port:
  source: rabbitmq.com/docs/networking
  note: A broker accepts AMQP only on its listeners. It is a risk unless all their settings were read.

keepalived.advert-mismatch:
  mutants: [K05]
  note: Only with VRRP version 2.

keepalived.auth-mismatch:
  mutants: [K01]
  note: Only with VRRP version 2.

keepalived.broken-structure:
  source: keepalived 2.2.7, lib/parser.c
  note: It is a configuration error, so --config-test fails. The daemon itself goes on.

keepalived.check-in-linked-folder:
  source: keepalived 2.3.0 to 2.4.3, check_security in lib/notify.c
  note: Reported only if the user's keepalived and distribution are known, and root runs the check.

keepalived.check-needs-bash:
  source: keepalived 2.2.7, check_script_secure and system_call_script in lib/notify.c; bash(1), Redirection
  note: keepalived gives such a command to /bin/sh. Only if the balancers are known to have another shell there.

keepalived.check-never-passes:
  source: keepalived.conf(5), track_script; HAProxy 2.6 manual, monitor-uri
  note: A check that keeps failing holds its instance in FAULT, or its weight constant.

keepalived.connect-only-command:
  mutants: [H02]
  note: The run shows, for a broker, that a frozen program still accepts connections.

keepalived.connect-only-script:
  mutants: [H02]
  note: As for the command.

keepalived.delayed-preemption:
  mutants: [K08b]

keepalived.drops-vip-traffic:
  source: keepalived.conf(5), no_accept and vrrp_strict; keepalived 2.2.7, vrrp.c
  note: Only the address owner accepts packets.

keepalived.garp-refresh-off:
  mutants: [K30a]
  source: keepalived.conf(5), vrrp_garp_master_refresh
  note: The run had the default, which is 0.

keepalived.holder-without-brokers:
  source: HAProxy manual, monitor-uri
  note: The page answers whatever the state of the servers. It is only a suspect if a check may depend on more than the local HAProxy, or if HAProxy has another way to a broker.

keepalived.instance-without-check:
  mutants: [K09]
  note: The run had one instance, which tracked nothing.

keepalived.master-cancels-nopreempt:
  mutants: [K08]

keepalived.no-garp-refresh:
  mutants: [K30, K30a, K30b]
  source: keepalived.conf(5), vrrp_higher_prio_send_advert
  note: That setting is another remedy, and V6 passed with it in one run.

keepalived.no-script-user:
  mutants: [K13]
  note: A defect only if the host is known to lack the account.

keepalived.no-tracked-check:
  mutants: [K09]

keepalived.notify-command-stops-haproxy:
  mutants: [K25]
  source: keepalived.conf(5), track_script
  note: The run had the command in a script. A failed check without a weight means FAULT.

keepalived.peer-mismatch:
  mutants: [K03]
  source: keepalived 2.2.7, vrrp.c
  note: The router id was run. An advertisement of another version is refused too.

keepalived.pidof-under-another-name:
  source: keepalived 2.0.19 to 2.2.8, check_script_secure in lib/notify.c
  note: Seen with Debian 12's 2.2.7. Reported only if the user's keepalived and distribution are known.

keepalived.preemption:
  mutants: [K27, K27b]

keepalived.process-never-found:
  source: keepalived 2.4.3, read_procs in track_process.c, and vrrp_tprocess_end_handler
  note: The text is compared with strcmp, to the process's name or to the first word of its command line.

keepalived.process-only-command:
  mutants: [other-port-killall, K15b]

keepalived.process-only-script:
  mutants: [K15a]

keepalived.script-syntax:
  source: keepalived.conf(5), vrrp_script
  note: The exit code decides. A defect only if no shell can parse the script.

keepalived.slow-check:
  source: keepalived.conf(5), interval and fall
  note: A defect only if their product exceeds the default objective.

keepalived.slow-garp-refresh:
  source: keepalived 2.2.7 and 2.3.3, vrrp.c
  note: A holder that hears no rival announces the VIP only at each refresh. It is a defect if that exceeds the limit of 10 s.

keepalived.slow-takeover:
  mutants: [K06]
  note: 10 s was run. A defect only if three intervals reach the default objective.

keepalived.small-weight:
  source: keepalived.conf(5), weight
  note: A weight only adjusts the priority, which here stays above the partner's.

keepalived.tracks-process-only:
  mutants: [K15a]
  source: keepalived.conf(5), vrrp_track_process
  note: The run looked for the process with a script. A frozen one still exists.

keepalived.unknown-check:
  mutants: [K09]
  source: keepalived 2.2.7, vrrp_track.c
  note: It is ignored, which leaves the instance as in the run.

keepalived.vip-without-backup:
  mutants: [vip-of-one]

keepalived.weight-with-nopreempt:
  mutants: [K10, nopreempt-weight]

keepalived.weighted-check-ignored:
  mutants: [K09]
  source: keepalived 2.2.7, vrrp.c
  note: It is ignored, which leaves the instance as in the run.

keepalived.wrong-unicast-peer:
  mutants: [K20, K20a]

keepalived.wrong-unicast-source:
  source: keepalived 2.2.7, vrrp.c
  note: The receiving socket is bound to that address, which is another host's.

rabbitmq.expects-proxy-protocol:
  mutants: [R22]

keepalived.hmac-mismatch:
  source: vrrp_check_packet in vrrp.c of keepalived 2.4
  note: An advertisement with an unknown or different key is dropped. Keys in other files are not compared.

rabbitmq.no-import-backend:
  source: boots of RabbitMQ 3.10.8 and 4.2.5, and rabbit_definitions.erl
  note: Any setting below definitions needs import_backend. It is a risk if some settings were not read.

rabbitmq.force-boot:
  mutants: [O10]
  note: Only with Mnesia, and at each start.

rabbitmq.heartbeat-off:
  mutants: [R08]
  source: rabbitmq.com/docs/heartbeats
  note: It concerns clients that ask for no heartbeat of their own.

rabbitmq.invalid-terms:
  source: RabbitMQ 3.13.7, rabbit_prelaunch_conf.erl
  note: It fails with failed_to_read_advanced_configuration_file.

rabbitmq.listener-address:
  mutants: [loopback-broker]

rabbitmq.low-memory-watermark:
  source: rabbitmq.com/docs/memory
  note: Use above the watermark blocks publishers. A defect below 64 MiB; the ordinary stacks' brokers used twice that.

rabbitmq.no-tcp-listener:
  source: rabbitmq.com/docs/networking
  note: Only TLS clients can connect, so it is a defect without a TLS listener.

rabbitmq.not-a-setting:
  source: cuttlefish, conf_parse.peg; RabbitMQ 3.13.7, rabbit_prelaunch_conf.erl
  note: It fails with failed_to_parse_configuration_file.

rabbitmq.partition-strategy:
  mutants: [R01, R02]
  note: Only with Mnesia, for ignore and autoheal.

rabbitmq.remote-guest:
  mutants: [R23]
  note: Only with the default password.

rabbitmq.removed-queue-version:
  mutants: [R25]
  source: RabbitMQ 4.0.5 and 4.3.0, rabbit.schema
  note: Version 1 is invalid.

rabbitmq.reset-at-start:
  source: rabbitmq.com/docs/clustering
  note: A reset deletes all of a node's data.

rabbitmq.short-table-wait:
  mutants: [R12]
  note: 5 s was run. A longer wait is a risk.

rabbitmq.small-quorum:
  mutants: [P19]
  source: RabbitMQ 4.3.0, rabbit_quorum_queue.erl
  note: It is the default of the argument that the run had.

rabbitmq.unknown-pause-node:
  mutants: [R04]
  source: RabbitMQ 3.13.7, rabbit_node_monitor.erl
  note: No broker pauses if none of the listed nodes is a member.

rabbitmq.unknown-peer:
  mutants: [R13a]
