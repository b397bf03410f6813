apiVersion: rabbitmq.com/v1beta1
kind: Vhost
metadata:
  name: shop
  namespace: messaging
spec:
  name: shop
  rabbitmqClusterReference:
    name: orders
---
apiVersion: rabbitmq.com/v1beta1
kind: Exchange
metadata:
  name: events
  namespace: messaging
spec:
  name: events
  vhost: shop
  type: topic
  durable: true
  rabbitmqClusterReference:
    name: orders
---
apiVersion: rabbitmq.com/v1beta1
kind: Queue
metadata:
  name: invoices
  namespace: messaging
spec:
  name: invoices
  vhost: shop
  type: quorum
  durable: true
  rabbitmqClusterReference:
    name: orders
---
apiVersion: rabbitmq.com/v1beta1
kind: Binding
metadata:
  name: invoices
  namespace: messaging
spec:
  vhost: shop
  source: events
  destination: invoices
  destinationType: queue
  routingKey: order.paid
  rabbitmqClusterReference:
    name: orders
---
apiVersion: rabbitmq.com/v1beta1
kind: Policy
metadata:
  name: limits
  namespace: messaging
spec:
  name: limits
  vhost: shop
  pattern: ^invoices$
  applyTo: queues
  definition:
    max-length: 1000
    overflow: reject-publish
  rabbitmqClusterReference:
    name: orders
