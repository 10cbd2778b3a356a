import java.lang.reflect.InvocationTargetException;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;

/** Runs one KafkaConsumer for each argument. lag_clients_test.go describes the arguments. */
public class Polling {
    final Properties settings = new Properties(), script = new Properties();
    long processed;
    boolean announced;

    public static void main(String[] args) {
        for (String arg : args) {
            Polling member = new Polling(arg);
            new Thread(() -> {
                try {
                    while (member.session()) Thread.sleep(member.number("restartMs", 3000));
                } catch (Exception e) {
                    e.printStackTrace();
                    System.exit(1);
                }
            }).start();
        }
    }

    Polling(String arg) {
        for (String word : arg.split(" ")) {
            String[] pair = word.split("=", 2);
            (pair[0].contains(".") ? settings : script).setProperty(pair[0], pair[1]);
        }
        settings.setProperty("key.deserializer", "org.apache.kafka.common.serialization.ByteArrayDeserializer");
        settings.setProperty("value.deserializer", "org.apache.kafka.common.serialization.ByteArrayDeserializer");
    }

    long number(String key, long otherwise) {
        return Long.parseLong(script.getProperty(key, Long.toString(otherwise)));
    }

    /** Runs a consumer until it closes, and returns whether another is to follow. */
    boolean session() throws Exception {
        String topic = script.getProperty("topic"), commit = script.getProperty("commit", "");
        TopicPartition first = new TopicPartition(topic, 0);
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(settings)) {
            if (script.containsKey("assign")) {
                consumer.assign(consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList());
            } else {
                consumer.subscribe(List.of(topic));
            }
            for (int polls = 0; polls < number("pollsPerRun", Long.MAX_VALUE); ) {
                ConsumerRecords<byte[], byte[]> records = poll(consumer);
                if (!announced && !consumer.assignment().isEmpty()) {
                    announced = true;
                    System.out.println("ready");
                }
                for (TopicPartition partition : records.partitions()) {
                    for (ConsumerRecord<byte[], byte[]> record : records.records(partition)) {
                        if (partition.equals(first) && record.offset() == number("crashAt", -1)) return true;
                        if (partition.equals(first) && record.offset() == number("retryAt", -1)) {
                            consumer.seek(first, record.offset());
                            Thread.sleep(500);
                            break;
                        }
                        Thread.sleep(number("workMs", 0));
                        processed++;
                        if (processed == number("hangAfter", -1)) Thread.sleep(Long.MAX_VALUE);
                        if (processed == number("pauseAfter", -1)) consumer.pause(List.of(first));
                        if (processed == number("stopAfter", -1)) return false;
                        if (commit.equals("last")) consumer.commitSync(Map.of(partition, new OffsetAndMetadata(record.offset())));
                    }
                }
                if (records.isEmpty()) continue;
                polls++;
                try {
                    if (commit.equals("poll")) consumer.commitSync();
                } catch (CommitFailedException | org.apache.kafka.common.errors.RetriableException evicted) {
                    System.err.println(evicted);
                }
            }
        }
        return true;
    }

    /** Kafka 1.1.1 has only poll(long), and Kafka 4 only poll(Duration). */
    @SuppressWarnings("unchecked")
    static ConsumerRecords<byte[], byte[]> poll(KafkaConsumer<byte[], byte[]> consumer) throws IllegalAccessException, InvocationTargetException, NoSuchMethodException {
        try {
            return (ConsumerRecords<byte[], byte[]>) KafkaConsumer.class.getMethod("poll", Duration.class).invoke(consumer, Duration.ofSeconds(1));
        } catch (NoSuchMethodException old) {
            return (ConsumerRecords<byte[], byte[]>) KafkaConsumer.class.getMethod("poll", long.class).invoke(consumer, 1000L);
        }
    }
}
