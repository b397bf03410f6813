# The Secret orders-secrets, the Services and the permissions for peer discovery are created elsewhere.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orders
spec:
  serviceName: orders-nodes
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: orders
  template:
    metadata:
      labels:
        app: orders
    spec:
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app: orders
      initContainers:
        - name: copy-settings
          image: busybox
          command: [sh, -c, "cp /settings/* /etc/rabbitmq/"]
          volumeMounts:
            - {name: settings, mountPath: /settings}
            - {name: writable-settings, mountPath: /etc/rabbitmq}
      containers:
        - name: rabbitmq
          image: rabbitmq:3.13-management
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: RABBITMQ_USE_LONGNAME
              value: "true"
            - name: RABBITMQ_NODENAME
              value: rabbit@$(POD_NAME).orders-nodes.$(POD_NAMESPACE).svc.cluster.local
            - name: RABBITMQ_DEFAULT_USER
              value: shop
            - name: RABBITMQ_DEFAULT_PASS
              valueFrom:
                secretKeyRef: {name: orders-secrets, key: password}
            - name: RABBITMQ_ERLANG_COOKIE
              valueFrom:
                secretKeyRef: {name: orders-secrets, key: cookie}
          readinessProbe:
            tcpSocket: {port: 5672}
          volumeMounts:
            - {name: writable-settings, mountPath: /etc/rabbitmq}
            - {name: data, mountPath: /var/lib/rabbitmq}
      volumes:
        - name: settings
          configMap: {name: orders-settings}
        - name: writable-settings
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
