"""Writes upgrade.sh, which the operator runs and the rehearsal too. The .sh files here are its fixed parts.

The script counts the messages before and after it moves a queue. Counting only detects a loss, so it refuses to start
if an expiry, a TTL, a length limit or a changed dead-letter route could cause one, however long the operator takes over
a question. It also refuses a full backup that it could not restore. A restore starts all brokers together, and never
forces a boot.

The rehearsal supplies its own versions of the functions that differ by site. The shipped ones are tested on imitations
of the official images, on imitated servers, and with apt 2.6 and dnf 4.14 on dummy packages.

The rules come from RabbitMQ's release notes, https://www.rabbitmq.com/docs/upgrade and
https://www.rabbitmq.com/docs/rolling-upgrade.
"""

SCRIPT_NAME = "upgrade.sh"
"""The script that a rehearsal saves in the run's folder."""
