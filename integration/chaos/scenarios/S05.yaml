# The nodes lose power in turn.
strict: true
repeat: 3
events:
  - {after: 3s, kind: kill, target: 1, lasts: 1s}
  - {after: 3s, kind: kill, target: 2, lasts: 1s}
  - {after: 3s, kind: kill, target: 3, lasts: 1s}
