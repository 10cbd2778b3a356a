# Kafka 0.8.2's console consumer loses nothing under overlapping broker faults.
topics:
  - {name: orders, partitions: 3}
apps:
  - name: console
    command: >-
      java -Xmx128m -XX:TieredStopAtLevel=1 -cp "$BARNABAS_TOOLS/kafka-0.8.2.2/lib/*" kafka.tools.ConsoleConsumer
      --zookeeper $ZOOKEEPER_CONNECT --topic $KAFKA_TOPIC --from-beginning --consumer.config console-consumer.properties
    output: stdout
events:
  - {at: 1s, kind: kill, target: leader:orders-0, lasts: 3s}
  - {at: 2s, kind: delay, target: follower:orders-1, lasts: 4s, delay: 50ms}
  - {at: 9s, kind: freeze, target: controller, lasts: 4s}
