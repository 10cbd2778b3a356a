# The controller's links drop large packets.
strict: true
limits: {failover: 15s, recovery: 30s}
repeat: 2
events:
  - {after: 5s, kind: mtu, target: controller, lasts: 10s}
