import java.lang.reflect.*;
import java.time.*;
import java.util.*;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.metrics.*;
import org.apache.kafka.common.serialization.*;

/**
 * Calls every public method of Admin, KafkaConsumer and KafkaProducer against a new one-broker cluster, and prints "step TAB outcome" lines.
 * Arguments: the address of a SASL/PLAIN listener, and the seconds to wait for a telemetry subscription.
 */
public class Scenario {
    /** LONG bounds calls that should succeed. SHORT is for calls that the client retries until they time out. */
    static final Duration LONG = Duration.ofSeconds(90), SHORT = Duration.ofMillis(500), POLL = Duration.ofMillis(50);
    static final int SHORT_MS = (int) SHORT.toMillis();
    static final TopicPartition MISSING = new TopicPartition("missing", 0);
    static final Uuid UNKNOWN_ID = new Uuid(7, 7);
    static Admin admin;
    private static String bootstrap;
    private static Duration telemetryWait;
    private static int barriers;
    private static final Set<String> called = new HashSet<>();

    interface Action {
        void run() throws Exception;
    }

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        telemetryWait = Duration.ofSeconds(Long.parseLong(args[1]));
        admin = tracked(Admin.class, Admin.create(config("enable.metrics.push", "true")));
        topic("barrier", 1);
        TopicSteps.run();
        ConfigSteps.run();
        ProducerSteps.run();
        ConsumerSteps.run("classic");
        ConsumerSteps.run("consumer");
        GroupSteps.run();
        SecuritySteps.run();
        ClusterSteps.run();
        act("Admin.close", () -> admin.close());
        var missed = new TreeSet<String>();
        Map.of(Admin.class, Admin.class, Consumer.class, KafkaConsumer.class, Producer.class, KafkaProducer.class).forEach((api, type) -> {
            for (Method m : type.getMethods()) {
                if (m.getDeclaringClass() != Object.class && !Modifier.isStatic(m.getModifiers())) missed.add(signature(api, m));
            }
        });
        missed.removeAll(called);
        step("methods not called", () -> missed);
    }

    private static String signature(Class<?> api, Method m) {
        return api.getSimpleName() + "." + m.getName() + Arrays.stream(m.getParameterTypes()).map(Class::getSimpleName).toList();
    }

    /** Records each overload that is called, including those that default methods delegate to. */
    private static <T> T tracked(Class<T> api, T client) {
        return api.cast(Proxy.newProxyInstance(api.getClassLoader(), new Class<?>[] {api}, (proxy, m, args) -> {
            called.add(signature(api, m));
            if (client.getClass().getMethod(m.getName(), m.getParameterTypes()).isDefault()) return InvocationHandler.invokeDefault(proxy, m, args);
            try {
                return m.invoke(client, args);
            } catch (InvocationTargetException e) {
                throw e.getCause();
            }
        }));
    }

    static Map<String, String> pairs(String... pairs) {
        var map = new HashMap<String, String>();
        for (int i = 0; i < pairs.length; i += 2) map.put(pairs[i], pairs[i + 1]);
        return map;
    }

    static String jaas(String user) {
        return "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"" + user + "\" password=\"secret\";";
    }

    static Map<String, Object> config(String... overrides) {
        var config = new HashMap<String, Object>(pairs("bootstrap.servers", bootstrap, "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN",
            "sasl.jaas.config", jaas("admin"), "client.id", "scenario", "metric.reporters", "", "retry.backoff.ms", "20", "fetch.max.wait.ms", "20"));
        config.putAll(pairs(overrides));
        return config;
    }

    @SuppressWarnings("unchecked")
    static Producer<String, String> producer(String... overrides) {
        return tracked(Producer.class, new KafkaProducer<>(config(overrides), new StringSerializer(), new StringSerializer()));
    }

    @SuppressWarnings("unchecked")
    static Consumer<String, String> consumer(String... overrides) {
        var config = config(overrides);
        pairs("auto.offset.reset", "earliest", "enable.auto.commit", "false").forEach(config::putIfAbsent);
        return tracked(Consumer.class, new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer()));
    }

    static String step(String name, Callable<?> call) {
        String outcome = Render.outcome(call);
        System.out.println(name + "\t" + outcome);
        return outcome;
    }

    static void act(String name, Action action) {
        step(name, () -> {
            action.run();
            return "ok";
        });
    }

    /** A step that may change the cluster's metadata. */
    static void change(String name, Callable<?> call) throws Exception {
        if (!step(name, call).startsWith("throws")) barrier();
    }

    /** A Kafka broker applies metadata after the controller has responded. Once it shows a later change, it has applied the earlier ones. */
    static void barrier() throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, "barrier");
        String value = String.valueOf(++barriers);
        alter(resource, AlterConfigOp.OpType.SET, "retention.ms", value).all().get();
        await(() -> Render.outcome(() -> describe(resource).get("retention.ms").value()).equals(value));
    }

    static void await(Callable<Boolean> condition) throws Exception {
        for (var deadline = Instant.now().plus(LONG); !condition.call(); Thread.sleep(5)) {
            if (Instant.now().isAfter(deadline)) throw new TimeoutException("condition not met");
        }
    }

    static AlterConfigsResult alter(ConfigResource resource, AlterConfigOp.OpType op, String key, String value) {
        return admin.incrementalAlterConfigs(Map.of(resource, List.of(new AlterConfigOp(new ConfigEntry(key, value), op))));
    }

    static Config describe(ConfigResource resource) throws Exception {
        return admin.describeConfigs(List.of(resource), new DescribeConfigsOptions().includeSynonyms(true)).all().get().get(resource);
    }

    /** Creates a topic, waits until all its partitions serve requests, and returns the first. */
    static TopicPartition topic(String name, int partitions, String... configs) throws Exception {
        admin.createTopics(List.of(new NewTopic(name, partitions, (short) 1).configs(pairs(configs)))).all().get();
        barrier();
        for (int i = 0; i < partitions; i++) admin.listOffsets(Map.of(new TopicPartition(name, i), OffsetSpec.latest())).all().get();
        return new TopicPartition(name, 0);
    }

    /** Writes one batch per timestamp. */
    static void fill(TopicPartition to, long... timestamps) throws Exception {
        try (var p = producer()) {
            for (long t : timestamps) p.send(new ProducerRecord<>(to.topic(), to.partition(), t, "k" + t, "v" + t)).get();
        }
        await(() -> admin.listOffsets(Map.of(to, OffsetSpec.latest())).all().get().get(to).offset() == timestamps.length);
    }

    /** Polls until count records have arrived, and returns them in order. */
    static Object[] read(Consumer<String, String> c, int count) throws Exception {
        var records = new ArrayList<String>();
        await(() -> {
            for (var r : c.poll(POLL)) {
                records.add(r.offset() + " " + r.key() + "=" + r.value() + " at " + r.timestamp() + " " + r.leaderEpoch() + Render.value(r.headers().toArray()));
            }
            return records.size() >= count;
        });
        return records.toArray();
    }

    static KafkaMetric metric() {
        try (var metrics = new Metrics()) {
            return metrics.metrics().values().iterator().next();
        }
    }

    static boolean getsInstanceId(Callable<Uuid> call) throws Exception {
        for (var deadline = Instant.now().plus(telemetryWait); Instant.now().isBefore(deadline); Thread.sleep(5)) {
            if (Render.outcome(call).equals("id")) return true;
        }
        return false;
    }
}
