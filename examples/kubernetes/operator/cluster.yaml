apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata:
  name: orders
  namespace: messaging
spec:
  replicas: 3
  image: rabbitmq:4.3-management
  persistence:
    storage: 20Gi
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: orders
  rabbitmq:
    additionalConfig: |
      heartbeat = 20
      net_ticktime = 10
      default_queue_type = quorum
