# A broker returns after maintenance, and catches up beside the traffic of other topics.
topics:
  - {name: orders, partitions: 6}
  - {name: events, partitions: 6, input: none, id: 'event=(\w+)'}
  - {name: clicks, partitions: 12, rate: 2000}
apps:
  - {name: old-consumer, command: ./client old-consumer}
  - {name: new-consumer, command: ./client new-consumer}
  - {name: old-producer, command: ./client old-producer, produces: events}
  - {name: new-producer, command: ./client new-producer, produces: events}
events:
  - {at: 1s, kind: restart, target: 2, lasts: 15s}
