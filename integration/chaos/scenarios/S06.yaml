# All nodes lose power at once.
strict: true
repeat: 5
events:
  - {after: 5s, kind: kill-all, lasts: 100ms}
