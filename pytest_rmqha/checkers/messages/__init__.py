"""Judges what became of the messages: loss, duplicates, order and promotion.

A message is:

- *refused* if it was negatively acknowledged, or returned as unroutable;
- *recovered* if it was unconfirmed, but delivered;
- *owed* if it was delivered to a consumer that died without acknowledging it, and not yet redelivered. If it is still
  owed at the end, it is lost;
- *unflagged* if it was delivered again without the ``redelivered`` flag;
- a *late original* if it was delivered to a consumer on an isolated broker, after another consumer has had the
  redelivery. It does not count as unflagged;
- *out of order* if it was delivered after a later message of its stream, without the ``redelivered`` flag;
- *altered* if its body does not match its checksum;
- *misrouted* if it came through the default exchange from a queue that its routing key does not name;
- *left over* if an earlier workload published it. It does not count, unless it is misrouted.

An acknowledged message may be redelivered if a subscription ended or a fault was in effect between its publishing and
its return, but no later than 5 minutes after its previous delivery. For this, a fault counts until 30 s after it is
gone.
"""
