# A node with corrupt data becomes the leader.
strict: true
events:
  - {after: 3s, kind: rot, target: 1, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: forget, target: 1, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: torn, target: 1, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: rot, target: 1, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: forget, target: 2, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: torn, target: 2, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: rot, target: 2, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: forget, target: 2, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: torn, target: 3, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: rot, target: 3, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: forget, target: 3, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
  - {after: 3s, kind: torn, target: 3, lasts: 1s}
  - {after: 0s, kind: lead, target: previous, lasts: 1s}
