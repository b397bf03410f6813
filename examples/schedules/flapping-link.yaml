# Ten cuts of one link in thirty seconds (P15).
steps:
  - {at: 0, fault: cut, target: [leader, follower-1], for: 1.5, repeat: 10}
