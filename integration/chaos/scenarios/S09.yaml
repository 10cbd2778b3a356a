# The controller is frozen.
strict: true
repeat: 3
events:
  - {after: 5s, kind: freeze, target: controller, lasts: 20s}
