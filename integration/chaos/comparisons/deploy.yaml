# The members of an old and a new group restart in turn.
topics:
  - {name: orders, partitions: 6}
apps:
  - {name: old, command: ./client old-consumer, instances: 3}
  - {name: new, command: ./client new-consumer, instances: 3}
events:
  - {at: 0s, kind: restart-app, target: old/1, lasts: 1s}
  - {at: 0s, kind: restart-app, target: new/1, lasts: 1s}
  - {at: 8s, kind: restart-app, target: old/2, lasts: 1s}
  - {at: 8s, kind: restart-app, target: new/2, lasts: 1s}
  - {at: 16s, kind: restart-app, target: old/3, lasts: 1s}
  - {at: 16s, kind: restart-app, target: new/3, lasts: 1s}
  - {at: 17s, kind: wait, lasts: 6s}
