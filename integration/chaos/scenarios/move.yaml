# All replicas are reassigned.
strict: true
config: {nodes: 5}
repeat: 3
events:
  - {after: 5s, kind: move, lasts: 1s}
