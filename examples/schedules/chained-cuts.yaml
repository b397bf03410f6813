# The broker that was cut off first, and so has the oldest data, is the first to return (P10).
steps:
  - {at: 0, fault: isolate, target: follower-2, for: 12}
  - {at: 6, fault: isolate, target: leader, for: 12}
