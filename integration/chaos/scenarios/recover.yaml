# The quorum is rebuilt from one voter.
strict: true
config: {nodes: 5}
events:
  - {after: 5s, kind: recover, target: controller, lasts: 5s}
