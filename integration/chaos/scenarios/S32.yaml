# The controller's clock jumps.
strict: true
events:
  - {after: 5s, kind: ahead, target: controller, lasts: 20s}
  - {after: 5s, kind: ahead, target: controller, lasts: 20s}
  - {after: 5s, kind: behind, target: controller, lasts: 20s}
  - {after: 5s, kind: behind, target: controller, lasts: 20s}
