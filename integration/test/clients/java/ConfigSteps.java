import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.admin.AlterConfigOp.OpType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.config.ConfigResource.Type;

/** Configuration of topics, brokers, loggers, groups and client metrics. */
final class ConfigSteps extends Scenario {
    static void run() throws Exception {
        topics();
        brokers();
        var group = new ConfigResource(Type.GROUP, "configured");
        describeAll(group);
        alterAll(group, "SET consumer.session.timeout.ms=50000", "SET consumer.session.timeout.ms=x", "SET consumer.session.timeout.ms=9000",
            "SET share.auto.offset.reset=by_duration:PT1H", "SET share.auto.offset.reset=none", "SET share.delivery.count.limit=1", "SET unknown=1",
            "SET streams.assignor.name=unknown", "SET errors.deadletterqueue.topic.name=dlq.x");
        alterAll(new ConfigResource(Type.GROUP, ""), "SET consumer.session.timeout.ms=50000");
        var metrics = new ConfigResource(Type.CLIENT_METRICS, "subscription");
        alterAll(metrics, "SET interval.ms=60000", "SET interval.ms=1", "SET match=client_id=none", "SET match=unknown=1", "APPEND metrics=a", "SET unknown=1");
        for (var type : List.of(Type.TOPIC, Type.GROUP, Type.CLIENT_METRICS)) {
            step("describeConfigs unnamed " + type, () -> admin.describeConfigs(List.of(new ConfigResource(type, ""))));
        }
        step("listConfigResources", () -> admin.listConfigResources().all().get().stream().map(r -> r.type() + " " + r.name()).toList());
        step("listConfigResources unknown type", () -> admin.listConfigResources(Set.of(Type.UNKNOWN), new ListConfigResourcesOptions()));
        step("listClientMetricsResources", () -> admin.listClientMetricsResources());
    }

    private static String show(ConfigEntry e) {
        if (e == null) return "absent";
        return "'" + e.value() + "' " + e.type() + " " + e.source() + (e.isReadOnly() ? " read-only" : "") + (e.isSensitive() ? " sensitive" : "");
    }

    private static void describeAll(ConfigResource r) throws Exception {
        describe(r).entries().stream().sorted(Comparator.comparing(ConfigEntry::name)).forEach(e -> step("describeConfigs " + r.type() + " " + e.name(), () -> show(e)));
    }

    /** Applies each "OP key=value" and reads the key back. Without "=" the value is null. */
    private static void alterAll(ConfigResource r, String... operations) {
        for (String operation : operations) {
            String[] parts = operation.split("[ =]", 3);
            step("incrementalAlterConfigs " + r.type() + " '" + r.name() + "' '" + operation + "'", () -> {
                alter(r, OpType.valueOf(parts[0]), parts[1], parts.length > 2 ? parts[2] : null).all().get();
                barrier();
                return show(describe(r).get(parts[1]));
            });
        }
    }

    private static void topics() throws Exception {
        var topic = new ConfigResource(Type.TOPIC, topic("configured", 1).topic());
        describeAll(topic);
        var copy = new TreeMap<String, String>();
        describe(topic).entries().forEach(e -> copy.put(e.name(), e.value()));
        step("createTopics with every described config", () -> validate(copy));
        step("createTopics with a null config", () -> validate(pairs("retention.ms", null)));
        for (String key : copy.keySet()) {
            step("createTopics accepts for " + key, () -> accepted(key));
        }
        alterAll(topic, "SET retention.ms= 1000 ", "SET retention.ms", "APPEND retention.ms=1", "SET unknown=1", "DELETE unknown", "SET preallocate=TRUE",
            "APPEND cleanup.policy=compact", "SUBTRACT cleanup.policy=delete", "SUBTRACT cleanup.policy=compact", "SET cleanup.policy=compact, delete",
            "SET cleanup.policy=delete,delete", "SET cleanup.policy=delete,", "DELETE cleanup.policy", "SET compression.type=GZIP", "SET max.message.bytes=+5000",
            "SET leader.replication.throttled.replicas=0:1, 1:1", "SET min.cleanable.dirty.ratio=0.25");
        step("describeConfigs synonyms", () -> describe(topic).get("max.message.bytes").synonyms().toArray());
        var op = new AlterConfigOp(new ConfigEntry("retention.ms", "1"), OpType.SET);
        step("incrementalAlterConfigs duplicate key", () -> admin.incrementalAlterConfigs(Map.of(topic, List.of(op, op))));
        step("incrementalAlterConfigs no operations", () -> admin.incrementalAlterConfigs(Map.of(topic, List.of())));
        alterAll(new ConfigResource(Type.TOPIC, "missing"), "SET retention.ms=1");
        step("describeConfigs missing topic", () -> describe(new ConfigResource(Type.TOPIC, "missing")));
    }

    /** Returns the boundary values that are valid for a key. */
    private static Object[] accepted(String key) {
        var topics = new ArrayList<NewTopic>();
        for (String value : List.of("", "x", "-3", "-2", "-1", "0", " 1 ", "0.5", "10", "18", "23", "1048576", "2147483639", "2147483648", "TRUE", "false", "*")) {
            topics.add(new NewTopic("validated" + topics.size(), 1, (short) 1).configs(Map.of(key, value)));
        }
        var results = admin.createTopics(topics, new CreateTopicsOptions().validateOnly(true)).values();
        return topics.stream().filter(t -> !Render.value(results.get(t.name())).startsWith("throws")).map(t -> "'" + t.configs().get(key) + "'").toArray();
    }

    private static CreateTopicsResult validate(Map<String, String> configs) {
        return admin.createTopics(List.of(new NewTopic("validated", 1, (short) 1).configs(configs)), new CreateTopicsOptions().validateOnly(true));
    }

    private static void brokers() throws Exception {
        var broker = new ConfigResource(Type.BROKER, "1");
        var config = describe(broker);
        for (String key : List.of("message.max.bytes", "min.insync.replicas", "log.retention.hours", "log.retention.minutes", "log.retention.ms", "log.retention.bytes",
                "log.cleanup.policy", "log.segment.bytes", "log.message.timestamp.type", "compression.type", "compression.gzip.level", "unclean.leader.election.enable",
                "offsets.retention.minutes", "offsets.topic.replication.factor", "group.max.session.timeout.ms", "broker.id", "node.id", "broker.rack", "num.partitions",
                "default.replication.factor", "auto.create.topics.enable", "delete.topic.enable", "transaction.max.timeout.ms", "delegation.token.secret.key",
                "ssl.keystore.password", "authorizer.class.name", "socket.request.max.bytes", "controller.listener.names")) {
            step("describeConfigs BROKER " + key, () -> show(config.get(key)));
        }
        step("describeConfigs BROKER advertised.listeners", () -> config.get("advertised.listeners").value().replaceAll(":\\d+", ":port"));
        step("describeConfigs BROKER secrets", () -> config.entries().stream().filter(e -> (e.value() + e.synonyms().stream().map(s -> s.value()).toList()).contains("secret")).toList());
        for (var r : List.of(broker, new ConfigResource(Type.BROKER, ""))) {
            alterAll(r, "SET message.max.bytes=2000000", "SET message.max.bytes=x", "DELETE message.max.bytes", "SET node.id=2", "SET unknown=1");
        }
        alterAll(new ConfigResource(Type.BROKER_LOGGER, "1"), "SET root=ERROR", "SET root=LOUD", "SET root=info", "SET root=OFF", "SET root", "DELETE root", "APPEND root=INFO",
            "SET unknown=INFO", "DELETE unknown", "SET kafka.server.KafkaApis=WARN", "SET root=WARN");
    }
}
