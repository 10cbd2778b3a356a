import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import kafka.consumer.Consumer;
import kafka.consumer.ConsumerConfig;
import kafka.consumer.ConsumerIterator;
import kafka.consumer.KafkaStream;
import kafka.javaapi.consumer.ConsumerConnector;
import kafka.message.MessageAndMetadata;

/**
 * Prints "TOPIC OFFSET KEY VALUE" for each record, with the high-level consumer of Kafka 0.8.1.1 to 1.1.1.
 * Usage: ReadHighLevel ZOOKEEPER GROUP TOPIC...
 */
public final class ReadHighLevel {
    public static void main(String[] args) {
        Properties p = new Properties();
        p.put("zookeeper.connect", args[0]);
        p.put("group.id", args[1]);
        p.put("auto.offset.reset", "smallest");
        p.put("auto.commit.enable", "false");
        p.put("fetch.wait.max.ms", "500");
        p.put("zookeeper.session.timeout.ms", "40000"); // a new session would read everything again
        p.put("zookeeper.connection.timeout.ms", "60000");
        Map<String, Integer> topics = new HashMap<>();
        for (int i = 2; i < args.length; i++) {
            topics.put(args[i], 1);
        }
        ConsumerConnector connector = Consumer.createJavaConsumerConnector(new ConsumerConfig(p));
        for (List<KafkaStream<byte[], byte[]>> streams : connector.createMessageStreams(topics).values()) {
            new Thread(() -> read(streams.get(0))).start();
        }
    }

    private static void read(KafkaStream<byte[], byte[]> stream) {
        ConsumerIterator<byte[], byte[]> records = stream.iterator();
        while (records.hasNext()) {
            MessageAndMetadata<byte[], byte[]> m = records.next();
            System.out.println(m.topic() + " " + m.offset() + " " + text(m.key()) + " " + text(m.message()));
        }
    }

    private static String text(byte[] bytes) {
        return bytes == null ? "NULL" : new String(bytes, StandardCharsets.UTF_8);
    }
}
