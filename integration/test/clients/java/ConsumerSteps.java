import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.*;

/** KafkaConsumer, with one group protocol. */
final class ConsumerSteps extends Scenario {
    private static final TopicPartition DATA = new TopicPartition("data", 0);
    private static final Set<TopicPartition> BOTH = Set.of(DATA, new TopicPartition("data", 1));

    static void run(String protocol) throws Exception {
        String as = protocol + " ";
        var c = consumer("group.protocol", protocol, "group.id", protocol + "-manual", "auto.offset.reset", "none");
        lookups(as, c);
        positions(as, c);
        commits(as, c);
        step(as + "metrics", () -> c.metrics().isEmpty());
        act(as + "registerMetricForSubscription", () -> c.registerMetricForSubscription(metric()));
        act(as + "unregisterMetricFromSubscription", () -> c.unregisterMetricFromSubscription(metric()));
        step(as + "clientInstanceId", () -> getsInstanceId(() -> {
            c.poll(POLL);
            return c.clientInstanceId(POLL);
        }));
        c.wakeup();
        step(as + "poll after wakeup", () -> read(c, 1));
        act(as + "close", () -> c.close(LONG));
        subscriptions(protocol);
    }

    private static void lookups(String as, Consumer<String, String> c) {
        step(as + "partitionsFor", () -> c.partitionsFor("data"));
        for (String name : List.of("missing", "a b", "")) step(as + "partitionsFor '" + name + "'", () -> c.partitionsFor(name, LONG));
        step(as + "listTopics", () -> c.listTopics().get("data"));
        step(as + "listTopics __transaction_state", () -> c.listTopics(LONG).containsKey("__transaction_state"));
        step(as + "beginningOffsets", () -> c.beginningOffsets(BOTH));
        step(as + "endOffsets", () -> c.endOffsets(BOTH));
        step(as + "offsetsForTimes", () -> c.offsetsForTimes(Map.of(DATA, 1500L)));
        step(as + "offsetsForTimes after the end", () -> c.offsetsForTimes(Map.of(DATA, 9000L), LONG));
        step(as + "beginningOffsets missing topic", () -> c.beginningOffsets(Set.of(MISSING), SHORT));
        step(as + "endOffsets missing partition", () -> c.endOffsets(Set.of(new TopicPartition("data", 9)), SHORT));
    }

    private static void positions(String as, Consumer<String, String> c) {
        c.assign(Set.of(DATA));
        step(as + "position without offset", () -> c.position(DATA));
        c.seekToBeginning(Set.of(DATA));
        step(as + "poll from the beginning", () -> read(c, 3));
        step(as + "currentLag", () -> c.currentLag(DATA));
        c.pause(Set.of(DATA));
        c.seek(DATA, new OffsetAndMetadata(2, Optional.of(0), ""));
        step(as + "poll paused", () -> new Object[] {c.paused(), c.poll(POLL).count()});
        c.resume(Set.of(DATA));
        step(as + "poll after seek", () -> read(c, 1));
        c.seek(DATA, 99);
        step(as + "poll out of range", () -> read(c, 1));
        c.seekToEnd(Set.of(DATA));
        step(as + "position at the end", () -> c.position(DATA, LONG));
    }

    private static void commits(String as, Consumer<String, String> c) throws Exception {
        act(as + "commitSync", () -> c.commitSync());
        step(as + "committed", () -> c.committed(BOTH).get(DATA).offset());
        act(as + "commitSync with metadata", () -> c.commitSync(Map.of(DATA, new OffsetAndMetadata(99, Optional.of(0), "m"))));
        step(as + "committed with metadata", () -> c.committed(BOTH, LONG));
        act(as + "commitSync large metadata", () -> c.commitSync(Map.of(DATA, new OffsetAndMetadata(1, "m".repeat(5000))), LONG));
        step(as + "committed missing topic", () -> c.committed(Set.of(MISSING)));
        var errors = new ArrayList<Exception>();
        c.commitAsync();
        c.commitAsync((offsets, error) -> errors.add(error));
        c.commitAsync(Map.of(MISSING, new OffsetAndMetadata(1)), (offsets, error) -> errors.add(error));
        c.commitSync(LONG);
        await(() -> c.poll(POLL).isEmpty() && errors.size() == 2);
        step(as + "commitAsync", () -> errors);
    }

    private static void subscriptions(String protocol) {
        var assigned = new HashSet<TopicPartition>();
        var listener = new ConsumerRebalanceListener() {
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) { assigned.addAll(partitions); }
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) { assigned.removeAll(partitions); }
        };
        var ways = new LinkedHashMap<String, java.util.function.Consumer<Consumer<String, String>>>();
        ways.put("names", c -> c.subscribe(List.of("data", "missing")));
        ways.put("names-listener", c -> c.subscribe(List.of("data"), listener));
        ways.put("Pattern", c -> c.subscribe(java.util.regex.Pattern.compile("dat.")));
        ways.put("Pattern-listener", c -> c.subscribe(java.util.regex.Pattern.compile("dat."), listener));
        ways.put("SubscriptionPattern", c -> c.subscribe(new SubscriptionPattern("dat.")));
        ways.put("invalid-SubscriptionPattern", c -> c.subscribe(new SubscriptionPattern("("), listener));
        ways.put("invalid-name", c -> c.subscribe(List.of("a b")));
        ways.forEach((way, subscribe) -> step(protocol + " subscribe " + way, () -> {
            try (var c = consumer("group.protocol", protocol, "group.id", "subscribe-" + protocol + "-" + way)) {
                subscribe.accept(c);
                String seen = Render.value(new Object[] {read(c, 3), c.assignment(), c.subscription(), assigned, c.groupMetadata()});
                c.enforceRebalance();
                c.enforceRebalance("test");
                c.unsubscribe();
                return seen;
            }
        }));
        String[] invalid = protocol.equals("classic") ? new String[] {"session.timeout.ms", "2000000000"} : new String[] {"group.remote.assignor", "unknown"};
        try (var c = consumer("group.protocol", protocol, "group.id", "subscribe-rejected-" + protocol, invalid[0], invalid[1])) {
            c.subscribe(List.of("data"));
            step(protocol + " invalid " + invalid[0], () -> read(c, 1));
        }
    }
}
