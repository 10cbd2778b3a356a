# Successive leaders are killed.
strict: true
limits: {failover: 10s}
events:
  - {after: 3s, kind: kill, target: leader, lasts: 3s}
  - {after: 3s, kind: kill, target: leader, lasts: 3s}
  - {after: 3s, kind: kill, target: leader, lasts: 3s}
  - {after: 3s, kind: kill, target: leader, lasts: 3s}
  - {after: 3s, kind: kill, target: leader, lasts: 3s}
  - {after: 3s, kind: kill, target: controller, lasts: 3s}
  - {after: 3s, kind: kill, target: controller, lasts: 3s}
  - {after: 3s, kind: kill, target: controller, lasts: 3s}
  - {after: 3s, kind: kill, target: controller, lasts: 3s}
  - {after: 3s, kind: kill, target: controller, lasts: 3s}
