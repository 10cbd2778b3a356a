import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import kafka.consumer.ConsumerConfig;
import kafka.consumer.ConsumerIterator;
import kafka.javaapi.consumer.ConsumerConnector;
import kafka.message.MessageAndMetadata;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;

/**
 * Usage: Clients BROKERS ZOOKEEPER ROLE=NAME... Runs one client for each role and prints the lines that ledger_test.go reads.
 * It is compiled against Kafka 1.1.1 and runs with the jars of any release that has the roles given.
 */
public final class Clients {
    private static final long PAUSE_MS = 100;
    private static final String SERIALIZATION = "org.apache.kafka.common.serialization.";
    private static String brokers;
    private static String zookeeper;

    public static void main(String[] args) {
        brokers = args[0];
        zookeeper = args[1];
        for (int i = 2; i < args.length; i++) {
            String[] role = args[i].split("=");
            new Thread(() -> run(role[0], role[1])).start();
        }
    }

    private static void run(String role, String name) {
        try {
            switch (role) {
                case "producer": produce(name, false); break;
                case "idempotent": produce(name, true); break;
                case "transactional": transact(name); break;
                case "consumer": consume(name); break;
                default: consumeHighLevel(name, role);
            }
        } catch (Throwable e) {
            e.printStackTrace();
            System.out.println("failed " + name + " " + e);
        }
    }

    private static Properties properties(String... pairs) {
        Properties p = new Properties();
        for (String pair : pairs) {
            p.put(pair.split("=")[0], pair.split("=")[1]);
        }
        return p;
    }

    private static KafkaProducer<String, String> producer(String setting) {
        return new KafkaProducer<>(properties(setting, "bootstrap.servers=" + brokers, "acks=all", "retries=1000000",
                "request.timeout.ms=300000", "delivery.timeout.ms=600000", "max.block.ms=600000", "transaction.timeout.ms=600000",
                "reconnect.backoff.ms=500", "retry.backoff.ms=250",
                "key.serializer=" + SERIALIZATION + "StringSerializer", "value.serializer=" + SERIALIZATION + "StringSerializer"));
    }

    private static String send(KafkaProducer<String, String> producer, String name, String topic, int n, String suffix) throws Exception {
        String value = name + "-" + System.nanoTime() + suffix;
        RecordMetadata m = producer.send(new ProducerRecord<String, String>(topic, n % 3, null, value)).get();
        Thread.sleep(PAUSE_MS);
        return "acked " + name + " " + topic + " " + m.partition() + " " + m.offset() + " " + value;
    }

    private static void produce(String name, boolean idempotent) throws Exception {
        KafkaProducer<String, String> producer = producer("enable.idempotence=" + idempotent);
        for (int n = 0; ; n++) {
            try {
                System.out.println(send(producer, name, "events", n, idempotent ? "-once" : ""));
            } catch (ExecutionException e) {
                if (idempotent) {
                    throw e;
                }
                System.err.println("send failed, as it may in a restart: " + e);
                Thread.sleep(PAUSE_MS);
            }
        }
    }

    /**
     * After a disconnection, the sender thread of 1.1.1 can sleep for request.timeout.ms without any connection, also
     * on Kafka. flush() wakes it, and then blocks until the pending sends are complete, so each call has its own thread.
     */
    private static void wakeRegularly(KafkaProducer<String, String> producer) {
        Executors.newSingleThreadScheduledExecutor()
                .scheduleAtFixedRate(() -> new Thread(producer::flush).start(), 5, 5, TimeUnit.SECONDS);
    }

    private static void transact(String name) throws Exception {
        KafkaProducer<String, String> producer = producer("transactional.id=" + name);
        wakeRegularly(producer);
        producer.initTransactions();
        for (int n = 1; ; n++) {
            boolean abort = n % 4 == 0;
            producer.beginTransaction();
            List<String> lines = new ArrayList<>();
            for (int p = 0; p < 3; p++) {
                lines.add(send(producer, name, "payments", p, abort ? "-aborted" : "-once"));
            }
            if (abort) {
                producer.abortTransaction();
            } else {
                producer.commitTransaction();
                lines.forEach(System.out::println);
            }
        }
    }

    private static void consume(String name) throws Exception {
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(properties("bootstrap.servers=" + brokers, "group.id=" + name,
                "auto.offset.reset=earliest", "auto.commit.interval.ms=500", "session.timeout.ms=30000", "reconnect.backoff.ms=500",
                "key.deserializer=" + SERIALIZATION + "StringDeserializer", "value.deserializer=" + SERIALIZATION + "StringDeserializer"));
        List<String> topics = Collections.singletonList("events");
        try {
            consumer.subscribe(topics);
        } catch (NoSuchMethodError e) { // 0.9 takes a List
            KafkaConsumer.class.getMethod("subscribe", List.class).invoke(consumer, topics);
        }
        while (true) {
            for (ConsumerRecord<String, String> r : consumer.poll(500)) {
                read(name, r.partition(), r.offset(), r.value());
            }
        }
    }

    private static void consumeHighLevel(String name, String storage) {
        ConsumerConnector connector = kafka.consumer.Consumer.createJavaConsumerConnector(new ConsumerConfig(properties(
                "zookeeper.connect=" + zookeeper, "group.id=" + name, "offsets.storage=" + storage, "dual.commit.enabled=false",
                "auto.offset.reset=smallest", "auto.commit.interval.ms=500", "zookeeper.connection.timeout.ms=60000",
                "refresh.leader.backoff.ms=500", "rebalance.max.retries=30")));
        ConsumerIterator<byte[], byte[]> it = connector.createMessageStreams(Collections.singletonMap("events", 1)).get("events").get(0).iterator();
        while (it.hasNext()) {
            MessageAndMetadata<byte[], byte[]> m = it.next();
            read(name, m.partition(), m.offset(), new String(m.message(), StandardCharsets.UTF_8));
        }
    }

    private static void read(String name, int partition, long offset, String value) {
        System.out.println("read " + name + " events " + partition + " " + offset + " " + value);
    }
}
