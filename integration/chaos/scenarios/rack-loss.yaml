# The rack that first held most votes loses power.
strict: true
config: {nodes: 5}
events:
  - {after: 5s, kind: rack, target: 2, lasts: 10s}
