# rmqha upgrade my-stack --to 4.3 --alerts alerts.yaml
groups:
  - name: rabbitmq
    rules:
      # RabbitMQ 4.2 no longer exports this metric, so the alert would never fire again.
      - alert: FrequentLeaderElections
        expr: increase(rabbitmq_raft_term_total[10m]) > 5
        labels:
          severity: warning

      # This metric keeps its name from 3.13 to 4.3.
      - alert: LargeBacklog
        expr: sum by (instance) (rabbitmq_queue_messages_ready) > 100000
        for: 15m
        labels:
          severity: warning
