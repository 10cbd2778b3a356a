# The controller loses its link to one peer.
strict: true
repeat: 3
events:
  - {after: 5s, kind: bridge, target: controller, lasts: 30s}
