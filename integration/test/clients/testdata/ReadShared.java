import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints "TOPIC OFFSET KEY VALUE" for each committed record, as a share group's only member. Usage: ReadShared BROKERS TOPIC... */
public final class ReadShared {
    public static void main(String[] args) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", args[0]))) {
            List<AlterConfigOp> settings = List.of(set("share.auto.offset.reset", "earliest"), set("share.isolation.level", "read_committed"));
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, "shared"), settings)).all().get();
        }
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", "shared");
        KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(args).subList(1, args.length));
        while (true) {
            for (ConsumerRecord<String, String> r : consumer.poll(Duration.ofMillis(500))) {
                System.out.println(r.topic() + " " + r.offset() + " " + r.key() + " " + (r.value() == null ? "NULL" : r.value()));
            }
        }
    }

    private static AlterConfigOp set(String name, String value) {
        return new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
    }
}
