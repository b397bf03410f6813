
known_failures:
  # A stack that has less than this fails the check
  - made_for:
      brokers: 3
      balancers: 2
      brokers with enabled_plugins: 3
      brokers with rabbitmq.conf: 3
      files of definitions: 1
      balancers that can hold the VIP: 2
      balancers that track a check: 2
      balancers with port 5672: 2
      servers behind port 5672: 3
  # A mirror that returns does not catch up
  - cause: definitions.no-automatic-sync
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - policy ha in vhost mail
    effects:
      - scenario: G20
        check: whole_again
      - scenario: G19
        check: whole_again
      - scenario: G4
        check: in_sync_after_the_return
        subjects:
          - queue ha.letters in vhost mail
          - queue ha.parcels in vhost mail
        until_repaired: true
  # A queue without a mirror goes down with its broker
  - cause: definitions.unmirrored-queue
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - queue receipts in vhost mail
    effects:
      - scenario: G3
        check: each_queue_has_its_replicas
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
      - scenario: P2
        test: test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere
        check: nothing_confirmed_is_lost
        subjects:
          - the test's ha queues
      - scenario: P7
        test: test_cluster_recovers_from_partial_partition
        check: disconnected_pair_pauses
      - scenario: P2
        test: test_a_silently_isolated_broker_pauses_and_its_clients_go_on_elsewhere
        check: an_isolated_broker_pauses
        until_repaired: true
      - scenario: P2
        test: test_a_silently_isolated_broker_pauses_and_its_clients_go_on_elsewhere
        check: nothing_confirmed_is_lost
        subjects:
          - the test's ha queues
          - queue ha.letters in vhost mail
          - queue ha.parcels in vhost mail
      - scenario: P3
        test: test_messages_confirmed_by_isolated_mnesia_node_survive
        check: what_a_minority_confirms_survives
      - scenario: P3
        test: test_messages_confirmed_by_isolated_mnesia_node_survive
        check: nothing_confirmed_is_lost
        subjects:
          - the test's ha queues
          - queue ha.letters in vhost mail
          - queue ha.parcels in vhost mail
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
      - port 5672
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
      - port 5672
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
        value: script "/usr/bin/killall -0 haproxy"
    effects:
      - scenario: G7
        check: the_vip_is_taken_over
        subjects:
          - VIP 198.18.91.100 with haproxy frozen on BALANCER
        hosts: 1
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
      - VIP 198.18.91.100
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
  # A returning balancer disconnects all clients
  - cause: keepalived.preemption
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - subject: VIP 198.18.91.100
        hosts: 1
    effects:
      - scenario: G8
        check: the_return_interrupts_nobody
  # Mirrored queues can lose confirmed messages
  - cause: definitions.mirrored-queues
    owner: benchmark
    reason: benchmark
    expires: 2027-04-09
    subjects:
      - subject: policy ha in vhost mail
        value: '"ha-mode": "all"'
