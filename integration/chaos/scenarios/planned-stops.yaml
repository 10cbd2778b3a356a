# Orderly stops must lose no acks=1 record.
strict: true
events:
  - {after: 1s, kind: stop-all, target: 1, lasts: 1s}
  - {after: 1s, kind: stop-together, target: 1, lasts: 1s}
  - {after: 1s, kind: restart-stalled, target: 1, lasts: 1s}
  - {after: 1s, kind: stop-all, target: 2, lasts: 1s}
  - {after: 1s, kind: stop-together, target: 2, lasts: 1s}
  - {after: 1s, kind: restart-stalled, target: 2, lasts: 1s}
  - {after: 1s, kind: stop-all, target: 3, lasts: 1s}
  - {after: 1s, kind: stop-together, target: 3, lasts: 1s}
  - {after: 1s, kind: restart-stalled, target: 3, lasts: 1s}
