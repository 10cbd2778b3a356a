# Disks fill up. The freeze begins before the other nodes are in sync again.
strict: true
events:
  - {after: 5s, kind: full, target: controller, lasts: 15s}
  - {after: 5s, kind: full, target: controller, lasts: 15s}
  - {after: 5s, kind: full-two, target: 1, lasts: 10s}
  - {after: 5s, kind: full-two, target: controller, lasts: 10s}
  - {after: 15s, kind: full-two, target: 2, lasts: 10s}
  - {after: 5s, kind: freeze, target: 2, lasts: 10s}
