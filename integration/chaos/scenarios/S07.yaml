# A node loses power as soon as another has restarted.
strict: true
repeat: 2
events:
  - {after: 3s, kind: restart, target: 1, lasts: 100ms}
  - {after: 0s, kind: kill, target: 2, lasts: 1s}
  - {after: 3s, kind: restart, target: 2, lasts: 100ms}
  - {after: 0s, kind: kill, target: 3, lasts: 1s}
  - {after: 3s, kind: restart, target: 3, lasts: 100ms}
  - {after: 0s, kind: kill, target: 1, lasts: 1s}
  - {after: 3s, kind: restart, target: 1, lasts: 100ms}
  - {after: 0s, kind: kill, target: 3, lasts: 1s}
  - {after: 3s, kind: restart, target: 2, lasts: 100ms}
  - {after: 0s, kind: kill, target: 1, lasts: 1s}
  - {after: 3s, kind: restart, target: 3, lasts: 100ms}
  - {after: 0s, kind: kill, target: 2, lasts: 1s}
