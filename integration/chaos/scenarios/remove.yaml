# Two nodes are drained and removed.
strict: true
config: {nodes: 5}
repeat: 2
events:
  - {after: 5s, kind: remove, target: controller, lasts: 1s}
