import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import kafka.common.ConsumerRebalanceFailedException;
import kafka.consumer.Consumer;
import kafka.consumer.ConsumerConfig;
import kafka.consumer.ConsumerIterator;
import kafka.consumer.KafkaStream;
import kafka.consumer.Whitelist;
import kafka.javaapi.consumer.ConsumerConnector;
import kafka.message.MessageAndMetadata;
import org.apache.log4j.Level;
import org.apache.log4j.Logger;
import org.apache.log4j.spi.LoggingEvent;
import org.apache.log4j.varia.NullAppender;

/** Kafka's high-level consumer, 0.8.2 to 1.1. See library in liveness_members_test.go for the protocol. */
public final class Member {
    public static void main(String[] args) throws Exception {
        Properties properties = new Properties();
        properties.put("zookeeper.connect", args[1]);
        properties.put("group.id", args[2]);
        if (!Boolean.getBoolean("generatedId")) {
            properties.put("consumer.id", args[3]);
        }
        properties.put("zookeeper.session.timeout.ms", args[5]);
        properties.put("auto.commit.interval.ms", args[6]);
        ConsumerConfig config = new ConsumerConfig(properties);
        reportFailedRebalances();
        for (int i = 0; i < 30; i++) { // until it is compiled, 0.8.2's parser dominates a rebalance
            kafka.utils.Json.parseFull("{\"version\":1,\"partitions\":{\"0\":[1,2,3],\"1\":[2,3,1]}}");
        }
        ConsumerConnector connector = Consumer.createJavaConsumerConnector(config);
        connector.shutdown(); // it only loaded the classes
        System.out.println("ready");
        System.in.read();
        while (true) {
            connector = Consumer.createJavaConsumerConnector(config);
            try {
                subscribe(connector, args[4]).forEach(stream -> new Thread(() -> read(stream)).start());
                break;
            } catch (ConsumerRebalanceFailedException e) {
                connector.shutdown();
            }
        }
        System.in.readAllBytes();
        connector.shutdown();
        System.exit(0);
    }

    private static List<KafkaStream<byte[], byte[]>> subscribe(ConsumerConnector connector, String topics) {
        if (topics.contains("*")) {
            return connector.createMessageStreamsByFilter(new Whitelist(topics), 1);
        }
        Map<String, Integer> counts = new HashMap<>();
        for (String topic : topics.split(",")) {
            counts.put(topic, 1);
        }
        List<KafkaStream<byte[], byte[]>> streams = new ArrayList<>();
        connector.createMessageStreams(counts).values().forEach(streams::addAll);
        return streams;
    }

    private static void read(KafkaStream<byte[], byte[]> stream) {
        for (ConsumerIterator<byte[], byte[]> records = stream.iterator(); records.hasNext();) {
            MessageAndMetadata<byte[], byte[]> record = records.next();
            System.out.println("record " + record.topic() + " " + record.partition() + " " + record.offset());
        }
    }

    private static void reportFailedRebalances() {
        Logger logger = Logger.getLogger("kafka.consumer.ZookeeperConsumerConnector");
        logger.setLevel(Level.INFO);
        logger.addAppender(new NullAppender() {
            @Override
            public void doAppend(LoggingEvent event) {
                if (String.valueOf(event.getMessage()).contains("Rebalancing attempt failed")) {
                    System.out.println("failed");
                }
            }
        });
    }
}
