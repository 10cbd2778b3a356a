import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Sends 50 records a second with each of two producers, and prints the name, start, latency and failure of every send. */
public class Producers {
    public static void main(String[] args) {
        new Thread(() -> produce("default", args, Map.of())).start();
        produce("no-retries", args, Map.of("retries", "0", "enable.idempotence", "false"));
    }

    static void produce(String name, String[] args, Map<String, Object> changes) {
        var settings = new HashMap<>(changes);
        settings.put("bootstrap.servers", args[0]);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        for (int n = 0; ; n++) {
            long began = System.currentTimeMillis();
            producer.send(new ProducerRecord<>(args[1], "key" + n, "value"),
                (stored, error) -> System.out.println(name + " " + began + " " + (System.currentTimeMillis() - began) + " " + (error != null)));
            java.util.concurrent.locks.LockSupport.parkNanos(20_000_000);
        }
    }
}
