# The controller receives no traffic.
strict: true
limits: {failover: 10s}
repeat: 4
events:
  - {after: 5s, kind: deaf, target: controller, lasts: 15s}
