# An old member of a migrated cluster pauses for longer than its session, as in a full garbage collection.
config: {adopted: 1.1.1}
topics:
  - {name: orders, partitions: 6}
apps:
  - {name: old, command: ./client old-consumer, instances: 2}
events:
  - {at: 1s, kind: freeze-app, target: old/1, lasts: 10s}
  - {at: 11s, kind: wait, lasts: 6s}
