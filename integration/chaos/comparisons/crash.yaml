# The controller's host crashes. The old producer uses acks=1, so it may lose records.
topics:
  - {name: orders, partitions: 6}
  - {name: events, partitions: 6, input: none, id: 'event=(\w+)'}
apps:
  - {name: old-consumer, command: ./client old-consumer}
  - {name: new-consumer, command: ./client new-consumer}
  - {name: old-producer, command: ./client old-producer, produces: events, allow: [lost]}
  - {name: new-producer, command: ./client new-producer, produces: events}
events:
  - {at: 1s, kind: kill, target: controller, lasts: 8s}
