import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import kafka.common.ConsumerRebalanceFailedException;
import kafka.consumer.Consumer;
import kafka.consumer.ConsumerConfig;
import kafka.consumer.ConsumerIterator;
import kafka.consumer.KafkaStream;
import kafka.javaapi.consumer.ConsumerConnector;
import kafka.message.MessageAndMetadata;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.log4j.Level;
import org.apache.log4j.Logger;
import org.apache.log4j.spi.LoggingEvent;
import org.apache.log4j.varia.NullAppender;

/** Many consumers of Kafka 1.1 in one process. See fleet in liveness_fleet_test.go for the protocol. */
@SuppressWarnings("deprecation")
public final class Fleet {
    private static final Map<String, CountDownLatch> STOPS = new ConcurrentHashMap<>();
    private static String brokers;
    private static String zooKeeper;
    private static String topic;

    public static void main(String[] args) {
        brokers = args[0];
        zooKeeper = args[1];
        topic = args[2];
        com.yammer.metrics.Metrics.defaultRegistry();
        com.yammer.metrics.reporting.JmxReporter.shutdownDefault();
        reportRebalances();
        for (Scanner input = new Scanner(System.in); input.hasNext();) {
            String command = input.next();
            String member = input.next();
            if (command.equals("stop")) {
                STOPS.remove(member).countDown();
                continue;
            }
            CountDownLatch stop = new CountDownLatch(1);
            STOPS.put(member, stop);
            new Thread(() -> run(command, member, stop)).start();
        }
    }

    private static void run(String kind, String member, CountDownLatch stop) {
        Properties properties = new Properties();
        properties.put("group.id", topic);
        try {
            if (kind.equals("new")) {
                runNew(properties, member, stop);
            } else {
                properties.put("offsets.storage", kind.equals("dual") ? "kafka" : "zookeeper");
                runOld(properties, member, stop);
            }
            System.out.println("stopped");
        } catch (InterruptedException | RuntimeException e) {
            e.printStackTrace();
            System.exit(1);
        }
    }

    private static void runOld(Properties properties, String member, CountDownLatch stop) throws InterruptedException {
        properties.put("zookeeper.connect", zooKeeper);
        properties.put("zookeeper.connection.timeout.ms", "60000");
        properties.put("auto.commit.interval.ms", "1000");
        properties.put("fetch.wait.max.ms", "500");
        while (stop.getCount() > 0) {
            ConsumerConnector connector = Consumer.createJavaConsumerConnector(new ConsumerConfig(properties));
            try {
                KafkaStream<byte[], byte[]> stream = connector.createMessageStreams(Map.of(topic, 1)).get(topic).get(0);
                new Thread(() -> read(stream, member)).start();
                stop.await();
            } catch (ConsumerRebalanceFailedException e) {
                e.printStackTrace(); // the application tries again
            }
            // A shutdown matches every metric of the process against a pattern for each of its own.
            var metrics = com.yammer.metrics.Metrics.defaultRegistry();
            List.copyOf(metrics.allMetrics().keySet()).forEach(metrics::removeMetric);
            connector.shutdown();
        }
    }

    private static void read(KafkaStream<byte[], byte[]> stream, String member) {
        for (ConsumerIterator<byte[], byte[]> records = stream.iterator(); records.hasNext();) {
            MessageAndMetadata<byte[], byte[]> record = records.next();
            report(member, record.partition(), record.offset());
        }
    }

    private static void runNew(Properties properties, String member, CountDownLatch stop) {
        properties.put("bootstrap.servers", brokers);
        properties.put("enable.auto.commit", "false");
        try (var consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (stop.getCount() > 0) {
                ConsumerRecords<byte[], byte[]> records = consumer.poll(200);
                records.forEach(record -> report(member, record.partition(), record.offset()));
                try {
                    consumer.commitSync();
                } catch (CommitFailedException e) {
                    System.out.println("failed");
                }
            }
        }
    }

    private static void report(String member, int partition, long offset) {
        System.out.println("record " + member + " " + partition + " " + offset);
    }

    private static void reportRebalances() {
        Logger logger = Logger.getLogger("kafka.consumer.ZookeeperConsumerConnector");
        logger.setLevel(Level.INFO);
        logger.addAppender(new NullAppender() {
            @Override
            public void doAppend(LoggingEvent event) {
                String message = String.valueOf(event.getMessage());
                if (message.contains("begin rebalancing consumer") && message.endsWith("try #0")) {
                    System.out.println("rebalance");
                } else if (message.contains("Rebalancing attempt failed")) {
                    System.out.println("failed");
                }
            }
        });
    }
}
