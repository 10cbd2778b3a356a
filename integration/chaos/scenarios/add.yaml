# Two nodes join.
strict: true
repeat: 2
events:
  - {after: 5s, kind: join, lasts: 1s}
