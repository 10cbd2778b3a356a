# One node dies, another as soon as it is back, and then the first again.
strict: true
repeat: 5
events:
  - {after: 3s, kind: kill, target: 1, lasts: 1s}
  - {after: 0s, kind: kill, target: 2, lasts: 1s}
  - {after: 0s, kind: kill, target: 1, lasts: 1s}
