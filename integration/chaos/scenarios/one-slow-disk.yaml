# Writes must become fast again beside a slow disk.
strict: true
limits: {recovery: 30s, write: 300ms}
events:
  - {after: 5s, kind: slow-one, target: controller, lasts: 10s}
  - {after: 5s, kind: slow-one, target: leader, lasts: 10s}
