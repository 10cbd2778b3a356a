# Faults while acknowledged records are in the write cache. Needs DISK.
strict: true
config: {device: spinning}
events:
  - {after: 3s, kind: kill-all, lasts: 500ms}
  - {after: 10s, kind: full, target: 1, lasts: 1s}
  - {after: 10s, kind: replay, lasts: 500ms}
  - {after: 10s, kind: crash, lasts: 500ms}
