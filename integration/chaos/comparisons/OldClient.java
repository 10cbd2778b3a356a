import java.util.Properties;
import java.util.UUID;
import kafka.consumer.Consumer;
import kafka.consumer.ConsumerConfig;
import kafka.consumer.Whitelist;
import kafka.javaapi.consumer.ConsumerConnector;
import kafka.message.MessageAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** The high-level consumer or the Java producer of Kafka 1.1.1. Arguments after the first are settings. */
public class OldClient {
    private static final String TOPICS = System.getenv("KAFKA_TOPIC");

    public static void main(String[] args) throws InterruptedException {
        Properties settings = new Properties();
        for (int i = 1; i < args.length; i++) {
            String[] setting = args[i].split("=", 2);
            settings.put(setting[0], setting[1]);
        }
        if (args[0].equals("old-producer")) {
            produce(settings);
        } else {
            consume(settings);
        }
    }

    private static void consume(Properties settings) {
        settings.put("zookeeper.connect", System.getenv("ZOOKEEPER_CONNECT"));
        settings.put("group.id", System.getenv("KAFKA_GROUP"));
        // Faults begin after the first commit, so the default of a minute would double the length of a run.
        settings.put("auto.commit.interval.ms", "5000");
        ConsumerConnector connector = Consumer.createJavaConsumerConnector(new ConsumerConfig(settings));
        Runtime.getRuntime().addShutdownHook(new Thread(connector::shutdown));
        for (MessageAndMetadata<byte[], byte[]> record : connector.createMessageStreamsByFilter(new Whitelist(TOPICS)).get(0)) {
            System.out.println(new String(record.message()));
        }
    }

    private static void produce(Properties settings) throws InterruptedException {
        settings.put("bootstrap.servers", System.getenv("KAFKA_BROKERS"));
        KafkaProducer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        while (true) {
            String value = "event=" + UUID.randomUUID().toString().replace("-", "");
            producer.send(new ProducerRecord<>(TOPICS, value), (metadata, error) -> System.out.println((error == null ? "sent " : "failed ") + value));
            Thread.sleep(20);
        }
    }
}
