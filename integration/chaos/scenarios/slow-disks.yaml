# Slow disks must cause no election.
strict: true
events:
  - {after: 5s, kind: slow-all, lasts: 1m0s}
  - {after: 5s, kind: stall, target: 1, lasts: 5s}
  - {after: 5s, kind: stall, target: 2, lasts: 5s}
  - {after: 5s, kind: stall, target: 3, lasts: 5s}
