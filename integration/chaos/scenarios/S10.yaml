# Leaders change while the workload polls end offsets.
strict: true
repeat: 15
events:
  - {after: 2s, kind: restart, target: controller, lasts: 100ms}
