# Two voters are lost for good.
strict: true
config: {nodes: 5}
repeat: 2
events:
  - {after: 5s, kind: lose, target: controller, lasts: 1s}
