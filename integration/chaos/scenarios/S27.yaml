# Sessions outlive a minute of controller kills.
strict: true
repeat: 12
events:
  - {after: 4.5s, kind: kill, target: controller, lasts: 500ms}
