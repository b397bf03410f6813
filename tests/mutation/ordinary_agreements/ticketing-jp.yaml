
known_failures:
  # A stack that has less than this fails the check
  - made_for:
      brokers: 3
      balancers: 3
      brokers with enabled_plugins: 3
      brokers with rabbitmq-env.conf: 3
      brokers with rabbitmq.conf: 3
      files of definitions: 1
      balancers that can hold the VIP: 3
      balancers that track a check: 3
      balancers with port 5670: 3
      servers behind port 5670: 3
      balancers with port 15670: 3
      servers behind port 15670: 3
  # A classic queue has only one copy
  - cause: definitions.classic-queue
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - queue seat.hold.0 in vhost ticket
      - queue seat.hold.1 in vhost ticket
      - queue seat.hold.2 in vhost ticket
      - queue seat.hold.3 in vhost ticket
      - queue lottery.entry in vhost ticket
      - queue mail.transactional in vhost ticket
      - queue mail.magazine in vhost ticket
      - queue gate.checkin in vhost ticket
      - queue sales.report in vhost ticket
    effects:
      - scenario: G3
        check: each_queue_has_its_replicas
        subjects: those of the cause
      - scenario: G20
        check: nothing_confirmed_is_lost
        subjects: those of the cause
      - scenario: G19
        check: nothing_confirmed_is_lost
        subjects: those of the cause
      - scenario: G4
        check: each_queue_gets_a_new_leader
        subjects: those of the cause
        until_repaired: true
  # A network partition loses messages
  - cause: rabbitmq.partition-strategy
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - subject: brokers
        value: cluster_partition_handling = autoheal
    effects:
      - scenario: P2
        test: test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere
        check: an_isolated_broker_pauses
        until_repaired: true
      - scenario: P7
        test: test_cluster_recovers_from_partial_partition
        check: disconnected_pair_pauses
      - scenario: P2
        test: test_a_silently_isolated_broker_pauses_and_its_clients_go_on_elsewhere
        check: an_isolated_broker_pauses
        until_repaired: true
      - scenario: P2
        test: test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere
        check: the_stack_recovers
      - scenario: P7
        test: test_cluster_recovers_from_partial_partition
        check: the_stack_recovers
      - scenario: P2
        test: test_a_silently_isolated_broker_pauses_and_its_clients_go_on_elsewhere
        check: the_stack_recovers
  # HAProxy does not notice a broker that hangs
  - cause: haproxy.connect-only-check
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - port 5670
    effects:
      - scenario: V12
        check: a_frozen_broker_is_marked_down
        subjects:
          - BALANCER
        until_repaired: true
      - scenario: V12
        check: its_clients_move
  # Clients stay connected to a broker that is DOWN
  - cause: haproxy.no-shutdown-sessions
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - port 5670
    effects:
      - scenario: V12
        check: its_clients_move
  # The VIP stays on a balancer whose HAProxy hangs
  - cause: keepalived.process-only-command
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - subject: balancers
        value: script "/usr/bin/systemctl is-active --quiet haproxy.service"
    effects:
      - scenario: G7
        check: the_vip_is_taken_over
        subjects:
          - VIP 198.18.151.100 with haproxy frozen on BALANCER
        until_repaired: true
      - scenario: G7
        check: clients_are_served_in_time
        seconds: 22
        until_repaired: true
  # Clients lose the VIP after both balancers have held it
  - cause: keepalived.no-garp-refresh
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - VIP 198.18.151.100
    effects:
      - scenario: V6
        check: clients_know_the_holder
      - scenario: V6
        check: clients_are_served_again
        seconds: 40
        cut_short: true
      - scenario: V6
        check: clients_are_served_in_time
        seconds: 40
        cut_short: true
  # A change that cuts one of these dead-letter routes fails the check
  - bound_routes:
      - queue issue.eticket in vhost ticket
      - queue payment.authorize in vhost ticket
      - queue payment.konbini in vhost ticket
      - queue payment.refund in vhost ticket
