# A leader's disk hangs.
strict: true
limits: {failover: 15s}
events:
  - {after: 5s, kind: hung, target: controller, lasts: 15s}
  - {after: 5s, kind: hung, target: leader, lasts: 15s}
  - {after: 5s, kind: hung-syncs, target: controller, lasts: 15s}
  - {after: 5s, kind: hung-syncs, target: leader, lasts: 15s}
  - {after: 5s, kind: hung-writes, target: controller, lasts: 15s}
  - {after: 5s, kind: hung-writes, target: leader, lasts: 15s}
