# A default new consumer joins three old round-robin members on 24 small topics.
topics:
  - {name: small, count: 24, partitions: 1}
apps:
  - name: mixed
    instances: 4
    command: |
      case $INSTANCE in
      4) KAFKA_TOPIC=small-1 ./client new-consumer ;;
      *) ./client old-consumer partition.assignment.strategy=roundrobin ;;
      esac
events:
  - {at: 1s, kind: start-app, target: mixed/4, lasts: 15s}
