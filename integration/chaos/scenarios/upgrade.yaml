# A rolling upgrade to this build, and a rollback.
strict: true
repeat: 2
events:
  - {after: 8s, kind: upgrade, target: 1, lasts: 500ms}
  - {after: 8s, kind: upgrade, target: 2, lasts: 500ms}
  - {after: 8s, kind: upgrade, target: 3, lasts: 500ms}
