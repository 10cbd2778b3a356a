# Two hosts pause for 6 s, while producers without retries write to the third. With acks=1 they may lose records.
topics:
  - {name: events, partitions: 6, input: none, id: 'event=(\w+)'}
apps:
  - {name: old-producer, command: ./client old-producer, produces: events, allow: [lost]}
  - {name: new-producer, command: ./client new-producer acks=1 retries=0, instances: 3, produces: events, allow: [lost]}
events:
  - {at: 1s, kind: freeze, target: 1, lasts: 6s}
  - {at: 1s, kind: freeze, target: 2, lasts: 6s}
