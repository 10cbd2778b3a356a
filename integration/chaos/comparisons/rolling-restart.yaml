# Each host restarts once the previous one is in sync.
topics:
  - {name: orders, partitions: 6}
  - {name: events, partitions: 6, input: none, id: 'event=(\w+)'}
apps:
  - {name: old-consumer, command: ./client old-consumer}
  - {name: new-consumer, command: ./client new-consumer}
  - {name: old-producer, command: ./client old-producer, produces: events}
  - {name: new-producer, command: ./client new-producer, produces: events}
events:
  - {at: 1s, kind: roll}
