# The controller is killed while topics are created and deleted.
strict: true
workload: {topics: 20}
repeat: 20
events:
  - {after: 1s, kind: kill, target: controller, lasts: 500ms}
