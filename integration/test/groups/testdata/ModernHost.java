import java.util.List;
import java.util.Properties;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Runs KafkaConsumers of any groups. See hosts in liveness_hosts_test.go for the protocol. */
public final class ModernHost {
    private static final Set<String> RUNNING = ConcurrentHashMap.newKeySet();

    public static void main(String[] args) {
        for (Scanner input = new Scanner(System.in); input.hasNextLine();) {
            String[] words = input.nextLine().split(" ");
            if (words[0].equals("stop")) {
                RUNNING.remove(words[1] + " " + words[2]);
                continue;
            }
            Properties properties = new Properties();
            for (String property : List.of(words).subList(3, words.length)) {
                String[] pair = property.split("=", 2);
                properties.put(pair[0], pair[1]);
            }
            RUNNING.add(words[1] + " " + words[2]);
            new Thread(() -> run(words[1], words[2], properties)).start();
        }
    }

    private static void run(String group, String member, Properties properties) {
        try (var consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(properties.getProperty("app.topics").split(",")));
            System.out.println(group + " started " + member);
            while (RUNNING.contains(group + " " + member)) {
                var records = consumer.poll(200);
                records.forEach(r -> System.out.println(group + " record " + r.topic() + " " + r.partition() + " " + r.offset() + " " + member));
                if (records.isEmpty()) {
                    continue;
                }
                try {
                    consumer.commitSync();
                } catch (CommitFailedException e) {
                    e.printStackTrace(); // it shows as duplicates
                    continue;
                }
                var partition = records.partitions().iterator().next();
                var stored = consumer.committed(partition);
                if (stored == null || stored.offset() != consumer.position(partition)) {
                    System.out.println(group + " lost " + partition + " has " + stored + ", not " + consumer.position(partition));
                }
            }
        }
        System.out.println(group + " stopped " + member);
    }
}
