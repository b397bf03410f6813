
known_failures:
  # A stack that has less than this fails the check
  - made_for:
      brokers: 3
      balancers: 2
      brokers with Erlang settings: 3
      brokers with enabled_plugins: 3
      brokers with rabbitmq-env.conf: 3
      brokers with rabbitmq.conf: 3
      files of definitions: 1
      balancers that can hold the VIP: 2
      balancers that track a check: 2
      other VIPs: 1
      balancers with port 5672: 2
      servers behind port 5672: 3
      balancers with port 15672: 2
      servers behind port 15672: 3
  # A quorum queue has too few members
  - cause: definitions.small-quorum
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - subject: queue stock.reserve in vhost market
        value: quorum-initial-group-size
        at_least: 2
      - subject: queue stock.release in vhost market
        value: quorum-initial-group-size
        at_least: 2
    effects:
      - scenario: G3
        check: each_queue_has_its_replicas
        subjects: those of the cause
      - scenario: G4
        check: each_queue_gets_a_new_leader
        subjects: those of the cause
        until_repaired: true
  # A classic queue has only one copy
  - cause: definitions.classic-queue
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - queue catalog.prices in vhost market
      - queue catalog.reindex in vhost market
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
  # HAProxy's check waits long for a broker that hangs
  - cause: haproxy.long-check-timeout
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - subject: port 5672
        value: seconds to notice a dead broker
        at_most: 9
        ceiling: 20
      - subject: port 5672
        value: seconds to notice a frozen broker
        at_most: 39
        ceiling: 65
    effects:
      - scenario: V12
        check: a_frozen_broker_is_marked_down
        subjects:
          - BALANCER
        until_repaired: true
      - scenario: V12
        check: its_clients_move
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
  # HAProxy sends clients to an isolated broker
  - cause: haproxy.read-only-check
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - port 5672
    effects:
      - scenario: P16
        test: test_clients_are_served_while_a_metadata_follower_is_cleanly_cut_off
        check: new_clients_are_served
      - scenario: P16
        test: test_clients_are_served_while_a_metadata_follower_is_cleanly_cut_off
        check: clients_are_served_in_time
        seconds: 54
        until_repaired: true
      - scenario: P16
        test: test_clients_are_served_while_the_metadata_leader_is_silently_cut_off
        check: new_clients_are_served
      - scenario: P16
        test: test_clients_are_served_while_the_metadata_leader_is_silently_cut_off
        check: clients_are_served_in_time
        seconds: 60
        until_repaired: true
  # HAProxy is slow to notice a failed broker
  - cause: haproxy.slow-check
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - subject: port 5672
        value: seconds to notice a dead broker
        at_most: 9
        ceiling: 20
      - subject: port 5672
        value: seconds to notice a frozen broker
        at_most: 39
        ceiling: 65
    effects:
      - scenario: V12
        check: a_frozen_broker_is_marked_down
        subjects:
          - BALANCER
        until_repaired: true
      - scenario: V12
        check: its_clients_move
  # Clients lose the VIP after both balancers have held it
  - cause: keepalived.no-garp-refresh
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - VIP 198.19.77.5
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
  # A returning balancer disconnects all clients after a delay
  - cause: keepalived.delayed-preemption
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - subject: VIP 198.19.77.5
        value: preempt_delay 60
        hosts: 1
    effects:
      - scenario: G8
        check: the_return_interrupts_nobody
  # A change that cuts one of these dead-letter routes fails the check
  - bound_routes:
      - key order.retry of exchange orders in vhost market
      - queue delivery.create in vhost market
      - queue delivery.status in vhost market
      - queue onec.export in vhost market
      - queue onec.import in vhost market
      - queue orders.cancelled in vhost market
      - queue orders.fiscal-receipt in vhost market
      - queue orders.new in vhost market
      - queue orders.paid in vhost market
      - queue orders.retry in vhost market
      - queue retry.300s in vhost market
      - queue retry.30s in vhost market
