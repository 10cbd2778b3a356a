# A default classic consumer joins three KIP-848 members on 12 small topics. Kafka 1.1.1 cannot serve those.
topics:
  - {name: small, count: 12, partitions: 1}
apps:
  - name: mixed
    instances: 4
    timeout: 30s
    command: |
      case $INSTANCE in
      4) ./client new-consumer ;;
      *) ./client new-consumer group.protocol=consumer ;;
      esac
events:
  - {at: 1s, kind: start-app, target: mixed/4, lasts: 15s}
