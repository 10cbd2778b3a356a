import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Prints "TOPIC OFFSET KEY VALUE" for each committed record of partition 0, and "TOPIC end" when its position reaches
 * the end offset. It runs with Kafka 1.1.1 and later. Usage: Read BROKERS TOPIC...
 */
public final class Read {
    public static void main(String[] args) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "auto.offset.reset", "earliest",
            "enable.auto.commit", "false", "isolation.level", "read_committed");
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        List<TopicPartition> partitions = new ArrayList<>();
        for (String topic : List.of(args).subList(1, args.length)) {
            partitions.add(new TopicPartition(topic, 0));
        }
        consumer.assign(partitions);
        consumer.seekToBeginning(partitions);
        Map<TopicPartition, Long> ends = new HashMap<>(consumer.endOffsets(partitions));
        while (true) {
            for (ConsumerRecord<?, ?> r : poll(consumer)) {
                System.out.println(r.topic() + " " + r.offset() + " " + r.key() + " " + (r.value() == null ? "NULL" : r.value()));
            }
            for (TopicPartition p : partitions) {
                if (ends.containsKey(p) && consumer.position(p) >= ends.get(p)) {
                    ends.remove(p);
                    System.out.println(p.topic() + " end");
                }
            }
        }
    }

    /** Kafka 1.1.1 has only poll(long), and 4.4 only poll(Duration). */
    private static ConsumerRecords<?, ?> poll(KafkaConsumer<?, ?> consumer) throws Exception {
        try {
            return (ConsumerRecords<?, ?>) KafkaConsumer.class.getMethod("poll", Duration.class).invoke(consumer, Duration.ofMillis(500));
        } catch (NoSuchMethodException e) {
            return (ConsumerRecords<?, ?>) KafkaConsumer.class.getMethod("poll", long.class).invoke(consumer, 500L);
        }
    }
}
