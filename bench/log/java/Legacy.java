import java.util.*;
import kafka.consumer.Consumer;
import kafka.consumer.ConsumerConfig;
import kafka.javaapi.consumer.ConsumerConnector;
import kafka.javaapi.producer.Producer;
import kafka.producer.KeyedMessage;
import kafka.producer.ProducerConfig;

/** Runs the Scala producer or the high-level consumer of Kafka 0.8.2 for each input line. */
public class Legacy {
    static final int PRODUCERS = 6;
    static final int BATCH = 200; // the default of batch.num.messages

    public static void main(String[] unused) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            System.exit(1);
        });
        org.apache.log4j.Logger.getRootLogger().setLevel(org.apache.log4j.Level.OFF);
        for (Scanner in = new Scanner(System.in); in.hasNext(); System.out.println("closed")) {
            switch (in.next()) {
                case "produce" -> produce(in.next(), in.next(), in.nextLong(), in.nextInt(), in.next());
                case "tail" -> tail(in.next(), in.next(), in.nextLong(), in);
                default -> consume(in.next(), in.next(), in.nextLong(), in.nextInt());
            }
        }
        System.exit(0);
    }

    /** Each producer sends one batch at a time to its own partition. */
    static void produce(String brokers, String topic, long records, int size, String codec) throws Exception {
        Properties p = new Properties();
        p.putAll(Map.of("metadata.broker.list", brokers, "request.required.acks", "-1", "compression.codec", codec));
        List<Thread> threads = new ArrayList<>();
        Random random = new Random(1);
        for (int partition = 0; partition < PRODUCERS; partition++) {
            List<KeyedMessage<byte[], byte[]>> batch = new ArrayList<>();
            while (batch.size() < BATCH) {
                batch.add(new KeyedMessage<>(topic, null, partition, value(random, size)));
            }
            Producer<byte[], byte[]> producer = new Producer<>(new ProducerConfig(p));
            threads.add(new Thread(() -> {
                for (long sent = 0; sent < records / PRODUCERS; sent += BATCH) {
                    producer.send(batch);
                }
                producer.close();
            }));
        }
        measure(threads);
    }

    /** Runs the threads between the markers that delimit the measurement. */
    static void measure(List<Thread> threads) throws Exception {
        System.out.println("start");
        threads.forEach(Thread::start);
        for (Thread t : threads) {
            t.join();
        }
        System.out.println("end");
    }

    /** Returns JSON-like text with fixed field names and random numbers. */
    static byte[] value(Random random, int size) {
        StringBuilder text = new StringBuilder();
        for (int field = 0; text.length() < size; field++) {
            text.append("\"attribute_").append(field).append("\":").append(random.nextInt(1_000_000)).append(',');
        }
        return text.substring(0, size).getBytes();
    }

    /** Reads new records in a new group. It leaves the group after the next word of input, so that leaving is not measured. */
    static void tail(String zookeeper, String topic, long records, Scanner in) throws Exception {
        Properties p = new Properties();
        String group = "bench-" + System.nanoTime();
        p.putAll(Map.of("zookeeper.connect", zookeeper, "group.id", group, "auto.offset.reset", "largest", "auto.commit.enable", "false",
            "consumer.timeout.ms", "60000", "zookeeper.session.timeout.ms", "30000"));
        var consumer = Consumer.createJavaConsumerConnector(new ConsumerConfig(p));
        var messages = consumer.createMessageStreams(Map.of(topic, 1)).get(topic).get(0).iterator();
        while (!leadersFound(group)) {
            Thread.sleep(100);
        }
        measure(List.of(new Thread(() -> {
            for (long n = 0; n < records; n++) {
                messages.next().message();
            }
        })));
        in.next();
        consumer.shutdown();
    }

    /** Reports whether the consumer of a group has started its fetchers and has no partition left to add to them. */
    static boolean leadersFound(String group) {
        boolean fetching = false, idle = false;
        for (var thread : Thread.getAllStackTraces().entrySet()) {
            String name = thread.getKey().getName();
            fetching |= name.startsWith("ConsumerFetcherThread-" + group);
            idle |= name.startsWith(group) && name.endsWith("leader-finder-thread")
                && Arrays.stream(thread.getValue()).anyMatch(frame -> frame.getClassName().endsWith("ConditionObject") && frame.getMethodName().equals("await"));
        }
        return fetching && idle;
    }

    /** Reads the topic concurrently in new groups of one consumer each. Joining is not measured. */
    static void consume(String zookeeper, String topic, long records, int groups) throws Exception {
        List<ConsumerConnector> consumers = new ArrayList<>();
        List<Thread> threads = new ArrayList<>();
        while (consumers.size() < groups) {
            Properties p = new Properties();
            p.putAll(Map.of("zookeeper.connect", zookeeper, "group.id", "bench-" + System.nanoTime(), "auto.offset.reset", "smallest",
                "consumer.timeout.ms", "60000"));
            var consumer = Consumer.createJavaConsumerConnector(new ConsumerConfig(p));
            var messages = consumer.createMessageStreams(Map.of(topic, 1)).get(topic).get(0).iterator();
            messages.hasNext();
            consumers.add(consumer);
            threads.add(new Thread(() -> {
                for (long n = 0; n < records; n++) {
                    messages.next().message();
                }
            }));
        }
        measure(threads);
        consumers.forEach(ConsumerConnector::shutdown);
    }
}
