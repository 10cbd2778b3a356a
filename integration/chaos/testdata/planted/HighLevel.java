import java.util.Collections;
import java.util.Properties;
import kafka.consumer.Consumer;
import kafka.consumer.ConsumerConfig;
import kafka.consumer.ConsumerIterator;
import kafka.consumer.ConsumerTimeoutException;
import kafka.javaapi.consumer.ConsumerConnector;

/**
 * The high-level consumer of Kafka 0.8.2. It commits in the thread that processes, which therefore waits while
 * ZooKeeper is out of reach. With an argument, it commits in the background, and goes on after its session has expired.
 */
public class HighLevel {
    public static void main(String[] args) {
        boolean commitsInBackground = args.length > 0;
        Properties settings = new Properties();
        settings.put("zookeeper.connect", System.getenv("ZOOKEEPER_CONNECT"));
        settings.put("group.id", System.getenv("KAFKA_GROUP"));
        settings.put("auto.offset.reset", "smallest");
        settings.put("auto.commit.enable", String.valueOf(commitsInBackground));
        settings.put("auto.commit.interval.ms", "1000");
        settings.put("consumer.timeout.ms", "500");
        settings.put("fetch.wait.max.ms", "500");
        settings.put("zookeeper.connection.timeout.ms", "60000");
        settings.put("rebalance.max.retries", "60");
        settings.put("rebalance.backoff.ms", "500");
        ConsumerConnector connector = Consumer.createJavaConsumerConnector(new ConsumerConfig(settings));
        String topic = System.getenv("KAFKA_TOPIC");
        ConsumerIterator<byte[], byte[]> records =
            connector.createMessageStreams(Collections.singletonMap(topic, 1)).get(topic).get(0).iterator();
        long lastCommit = System.nanoTime();
        while (true) {
            try {
                System.out.println(new String(records.next().message()));
            } catch (ConsumerTimeoutException idle) {
                // It may still have something to commit.
            }
            if (!commitsInBackground && System.nanoTime() - lastCommit > 1_000_000_000L) {
                connector.commitOffsets();
                lastCommit = System.nanoTime();
            }
        }
    }
}
