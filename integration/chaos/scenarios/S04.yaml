# All nodes lose power, and one returns late.
strict: true
repeat: 2
events:
  - {after: 5s, kind: late, target: 1, lasts: 10s}
  - {after: 5s, kind: late, target: 2, lasts: 10s}
  - {after: 5s, kind: late, target: 3, lasts: 10s}
