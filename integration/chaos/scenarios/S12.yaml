# The last in-sync replica loses the tail of its log.
strict: true
repeat: 2
events:
  - {after: 5s, kind: last, target: 1, lasts: 10s}
  - {after: 5s, kind: last, target: 2, lasts: 10s}
  - {after: 5s, kind: last, target: 3, lasts: 10s}
