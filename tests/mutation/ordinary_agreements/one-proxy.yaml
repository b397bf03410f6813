
known_failures:
  # A stack that has less than this fails the check
  - made_for:
      brokers: 3
      balancers: 1
      brokers with rabbitmq.conf: 3
      files of definitions: 1
      balancers with port 5672: 1
      servers behind port 5672: 3
  # A classic queue has only one copy
  - cause: definitions.classic-queue
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - queue emails in vhost /
      - queue thumbnails in vhost /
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
  # The only proxy is a single point of failure
  - cause: deployment.single-proxy
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - entry point
    effects:
      - scenario: G13
        check: clients_are_served_without_the_proxy
        subjects:
          - BALANCER
        seconds: 13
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
        seconds: 56
        until_repaired: true
      - scenario: P16
        test: test_clients_are_served_while_the_metadata_leader_is_silently_cut_off
        check: new_clients_are_served
      - scenario: P16
        test: test_clients_are_served_while_the_metadata_leader_is_silently_cut_off
        check: clients_are_served_in_time
        seconds: 59
        until_repaired: true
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
      - scenario: P16
        test: test_clients_are_served_while_a_metadata_follower_is_cleanly_cut_off
        check: clients_are_served_in_time
        seconds: 56
        until_repaired: true
      - scenario: P16
        test: test_clients_are_served_while_the_metadata_leader_is_silently_cut_off
        check: clients_are_served_in_time
        seconds: 59
        until_repaired: true
  # New connections fail until HAProxy notices a dead broker
  - cause: haproxy.no-redispatch
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - port 5672
    effects:
      - scenario: N5
        check: clients_are_served_in_time
        seconds: 33
  # HAProxy is slow to notice a failed broker
  - cause: haproxy.slow-check
    owner: benchmark
    reason: benchmark
    expires: 2027-04-05
    subjects:
      - subject: port 5672
        value: seconds to notice a dead broker
        at_most: 15
        ceiling: 28
      - subject: port 5672
        value: seconds to notice a frozen broker
        at_most: 30
        ceiling: 50
    effects:
      - scenario: V12
        check: a_frozen_broker_is_marked_down
        subjects:
          - BALANCER
        until_repaired: true
      - scenario: V12
        check: its_clients_move
      - scenario: N5
        check: clients_are_served_in_time
        seconds: 33
      - scenario: V11
        check: a_killed_broker_is_marked_down
        subjects:
          - BALANCER
        seconds: 28
