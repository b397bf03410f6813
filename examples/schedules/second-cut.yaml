# A second broker is cut off while the cluster recovers from the first cut (P9).
steps:
  - {at: 0, fault: isolate, target: follower-1, for: 8}
  - {at: 9, fault: isolate, target: leader, for: 8}
