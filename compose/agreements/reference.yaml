# The reference stack keeps its mirrored queues on RabbitMQ 3.x, so that the scenarios can test the promotion of mirrors.
# A run of that stack always has these deviations. For a folder of your own, pass the file with --agreement.
deviations:
  - defect: definitions.mirrored-queues
    owner: pytest-rmqha
    reason: the reference tests the promotion of mirrors
    expires: never
  - defect: deployment.release-loses-messages
    owner: pytest-rmqha
    reason: only RabbitMQ 3.x has mirrors
    expires: never
