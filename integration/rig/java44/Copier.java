import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The copier of integration/rig/member/copier.go by Apache Kafka 4.4's clients: it joins when a line comes on its standard input, copies one topic into another in
 * transactions with its offsets, says the same of them, and ends with its input. Java compiles this file when it is run.
 */
public final class Copier {
    private static final AtomicBoolean ending = new AtomicBoolean();

    private final String from;
    private final String into;
    private final String name;
    private final Properties consumer = new Properties();
    private final Properties producer = new Properties();

    private Copier(String[] args) {
        from = args[2];
        into = args[3];
        name = args[4];
        consumer.put("bootstrap.servers", args[0]);
        consumer.put("group.id", args[1]);
        consumer.put("client.id", name);
        consumer.put("session.timeout.ms", args[5]);
        consumer.put("heartbeat.interval.ms", "300");
        consumer.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer.CooperativeStickyAssignor");
        consumer.put("auto.offset.reset", "earliest");
        consumer.put("enable.auto.commit", "false");
        consumer.put("isolation.level", "read_committed");
        consumer.put("max.poll.records", "200");
        consumer.put("key.deserializer", ByteArrayDeserializer.class.getName());
        consumer.put("value.deserializer", ByteArrayDeserializer.class.getName());
        producer.put("bootstrap.servers", args[0]);
        producer.put("transactional.id", name);
        producer.put("transaction.timeout.ms", args[6]);
        producer.put("key.serializer", ByteArraySerializer.class.getName());
        producer.put("value.serializer", ByteArraySerializer.class.getName());
    }

    public static void main(String[] args) throws Exception {
        if (args.length != 7) {
            System.err.println("Copier host:port,... group from into name session-ms transaction-ms");
            System.exit(2);
        }
        Copier copier = new Copier(args);
        say("ready", "");
        while (System.in.read() != '\n') { }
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
        while (!ending.get()) {
            try {
                copier.run();
            } catch (KafkaException e) {
                say("failed", e.toString());
            }
        }
    }

    private void run() {
        try (Producer<byte[], byte[]> out = new KafkaProducer<>(producer); Consumer<byte[], byte[]> in = new KafkaConsumer<>(consumer)) {
            out.initTransactions();
            in.subscribe(List.of(from));
            while (!ending.get()) {
                ConsumerRecords<byte[], byte[]> records = in.poll(Duration.ofMillis(100));
                if (!records.isEmpty() && !copy(records, in, out)) {
                    rewind(in);
                }
            }
        }
    }

    /** False: the transaction was aborted, and another may follow. */
    private boolean copy(ConsumerRecords<byte[], byte[]> records, Consumer<byte[], byte[]> in, Producer<byte[], byte[]> out) {
        String transaction = name + " " + UUID.randomUUID();
        out.beginTransaction();
        try {
            for (ConsumerRecord<byte[], byte[]> r : records) {
                ProducerRecord<byte[], byte[]> copy = new ProducerRecord<>(into, r.key(), r.value());
                copy.headers().add("transaction", transaction.getBytes()).add("size", Integer.toString(records.count()).getBytes());
                out.send(copy);
            }
            out.sendOffsetsToTransaction(records.nextOffsets(), in.groupMetadata());
            say("asked", transaction);
            commit(out);
            say("committed", transaction);
            return true;
        } catch (KafkaException e) {
            out.abortTransaction(); // throws again what a producer does not survive
            say("aborted", transaction);
            return false;
        }
    }

    private static void commit(Producer<byte[], byte[]> out) {
        while (true) {
            try {
                out.commitTransaction();
                return;
            } catch (TimeoutException e) { // the one error after which a commit may be repeated
                System.err.println("commit again: " + e);
            }
        }
    }

    private static void rewind(Consumer<byte[], byte[]> in) {
        Map<TopicPartition, OffsetAndMetadata> committed = new HashMap<>(in.committed(in.assignment()));
        List<TopicPartition> fresh = new ArrayList<>();
        for (TopicPartition p : in.assignment()) {
            if (committed.get(p) == null) {
                fresh.add(p);
            } else {
                in.seek(p, committed.get(p));
            }
        }
        if (!fresh.isEmpty()) {
            in.seekToBeginning(fresh);
        }
    }

    private static void say(String event, String message) {
        System.out.println("{\"event\":\"" + event + "\",\"message\":\"" + message.replace('\\', '/').replace('"', '\'').replace('\n', ' ') + "\"}");
        System.out.flush();
    }
}
