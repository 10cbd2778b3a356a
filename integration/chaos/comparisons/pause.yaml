# A host of a migrated cluster pauses for 3 s. The old producer uses acks=1, so it may lose records.
config: {adopted: 1.1.1}
topics:
  - {name: orders, partitions: 6}
  - {name: events, partitions: 6, input: none, id: 'event=(\w+)'}
apps:
  - {name: old-consumer, command: ./client old-consumer}
  - {name: new-consumer, command: ./client new-consumer}
  - {name: old-producer, command: ./client old-producer, produces: events, allow: [lost]}
  - {name: new-producer, command: ./client new-producer, produces: events}
events:
  - {at: 1s, kind: freeze, target: controller, lasts: 3s}
