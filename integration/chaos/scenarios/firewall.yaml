# A firewall rejects traffic between nodes.
strict: true
events:
  - {after: 5s, kind: reject, target: controller, lasts: 10s}
  - {after: 5s, kind: reject, target: leader, lasts: 10s}
