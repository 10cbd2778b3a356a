import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * A member of a share group by Apache Kafka 4.4's client. It accepts each record but for one in seven, which it releases when it comes for the first time. It says
 * what it got, what it is about to accept, and how that was answered, and ends with its input. Each such line has the event, a time in
 * milliseconds, the partition and offsets. Java compiles this file when it is run.
 */
public final class Sharer {
    private static final int MAX_POLL_RECORDS = 50;
    /** When the last poll that emptied the client's buffer began. Records of later polls arrived after that. */
    private static long bufferEmptied;

    public static void main(String[] args) throws Exception {
        if (args.length != 3) {
            System.err.println("Sharer host:port,... group topic");
            System.exit(2);
        }
        AtomicBoolean ending = new AtomicBoolean();
        Thread input = new Thread(() -> {
            try {
                while (System.in.read() >= 0) { }
            } catch (java.io.IOException e) {
                System.err.println("input: " + e);
            }
            ending.set(true);
        });
        input.setDaemon(true);
        input.start();
        Properties p = new Properties();
        p.put("bootstrap.servers", args[0]);
        p.put("group.id", args[1]);
        p.put("share.acknowledgement.mode", "explicit");
        p.put("max.poll.records", String.valueOf(MAX_POLL_RECORDS));
        p.put("key.deserializer", ByteArrayDeserializer.class.getName());
        p.put("value.deserializer", ByteArrayDeserializer.class.getName());
        try (KafkaShareConsumer<byte[], byte[]> in = new KafkaShareConsumer<>(p)) {
            in.subscribe(List.of(args[2]));
            System.out.println("ready");
            while (!ending.get()) {
                share(in);
            }
        }
        System.out.println("ended");
    }

    private static void share(KafkaShareConsumer<byte[], byte[]> in) {
        long arrivedAfter = bufferEmptied, begun = System.currentTimeMillis();
        ConsumerRecords<byte[], byte[]> records = in.poll(Duration.ofMillis(200));
        if (records.count() < MAX_POLL_RECORDS) {
            bufferEmptied = begun;
        }
        Map<Integer, StringBuilder> accepted = new TreeMap<>();
        for (ConsumerRecord<byte[], byte[]> r : records) {
            int deliveries = r.deliveryCount().orElse((short) 0);
            System.out.println("got " + arrivedAfter + " " + r.partition() + " " + r.offset() + " " + deliveries);
            if (r.offset() % 7 == 3 && deliveries == 1) {
                in.acknowledge(r, AcknowledgeType.RELEASE);
            } else {
                in.acknowledge(r, AcknowledgeType.ACCEPT);
                accepted.computeIfAbsent(r.partition(), n -> new StringBuilder()).append(' ').append(r.offset());
            }
        }
        if (records.isEmpty()) {
            return;
        }
        accepted.forEach((n, offsets) -> System.out.println("accepting " + System.currentTimeMillis() + " " + n + offsets));
        System.out.flush();
        Map<Integer, KafkaException> failed = new HashMap<>();
        for (Map.Entry<TopicIdPartition, Optional<KafkaException>> e : in.commitSync(Duration.ofSeconds(30)).entrySet()) {
            e.getValue().ifPresent(why -> failed.put(e.getKey().partition(), why));
        }
        accepted.forEach((n, offsets) -> {
            KafkaException why = failed.get(n);
            System.out.println((why == null ? "accepted " : "unknown ") + System.currentTimeMillis() + " " + n + offsets);
            if (why != null) {
                System.err.println("partition " + n + ": " + why);
            }
        });
        System.out.flush();
    }
}
