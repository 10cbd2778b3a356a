# Each disk is replaced in turn.
strict: true
repeat: 2
events:
  - {after: 5s, kind: wipe, target: 1, lasts: 1s}
  - {after: 5s, kind: wipe, target: 2, lasts: 1s}
  - {after: 5s, kind: wipe, target: 3, lasts: 1s}
