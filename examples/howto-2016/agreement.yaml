# The how-to mirrors its queues on RabbitMQ 3.10. No edit of its files removes the losses that are known for those.
deviations:
  - defect: definitions.mirrored-queues
    owner: Messaging team
    reason: the example follows the how-to, which relies on mirrors
    expires: never
  - defect: deployment.release-loses-messages
    owner: Messaging team
    reason: only RabbitMQ 3.x has mirrors
    expires: never
