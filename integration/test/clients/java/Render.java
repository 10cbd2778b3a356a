import java.lang.reflect.*;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.common.*;

/** Renders a client result through its public getters, in a form that is the same on every run. */
final class Render {
    /** Getters whose values depend on the run. Only their presence is compared. */
    private static final Set<String> VOLATILE = Set.of("port", "clusterId", "consumerId", "memberId", "producerId", "tokenId", "hmac",
        "hmacAsBase64String", "issueTimestamp", "expiryTimestamp", "maxTimestamp", "transactionStartTimeMs", "totalBytes", "usableBytes",
        "getCurrentReplicaLogDir", "lastTimestamp", "generationId", "groupEpoch", "memberEpoch", "targetAssignmentEpoch");

    static String outcome(Callable<?> call) {
        try {
            return value(call.call());
        } catch (Exception e) {
            return error(e);
        }
    }

    /** Exceptions are compared by class: message texts are not part of the protocol. */
    private static String error(Throwable e) {
        boolean wrapper = e instanceof ExecutionException || e instanceof InvocationTargetException || e.getClass() == KafkaException.class;
        return wrapper && e.getCause() != null ? error(e.getCause()) : "throws " + e.getClass().getSimpleName();
    }

    static String value(Object o) {
        if (o == null) return "null";
        if (o instanceof Throwable e) return error(e);
        if (o instanceof Future<?> f) return outcome(() -> f.get(Scenario.LONG.toSeconds(), TimeUnit.SECONDS));
        if (o instanceof Optional<?> v) return v.map(Render::value).orElse("empty");
        if (o instanceof Uuid id) return id.equals(Uuid.ZERO_UUID) ? "zero-id" : "id";
        if (o instanceof Node n) return "node " + n.id() + "@" + n.host() + " rack " + n.rack();
        if (o instanceof byte[] b) return Arrays.toString(b);
        if (o instanceof Object[] a) return Arrays.stream(a).map(Render::value).toList().toString();
        if (o instanceof Map<?, ?> m) return value(m.entrySet());
        if (o instanceof Map.Entry<?, ?> e) return value(e.getKey()) + ": " + value(e.getValue());
        if (o instanceof Collection<?> c) return c.stream().map(Render::value).sorted().toList().toString();
        String type = o.getClass().getName();
        if (o instanceof Enum || o instanceof TopicPartition || !type.startsWith("org.apache.kafka.") || type.contains(".acl.")) return o.toString();
        var getters = new TreeMap<String, Method>();
        for (Method m : o.getClass().getMethods()) {
            if (m.getParameterCount() == 0 && !Modifier.isStatic(m.getModifiers()) && m.getReturnType() != void.class) getters.put(m.getName(), m);
        }
        getters.keySet().removeAll(Set.of("getClass", "hashCode", "toString"));
        if (getters.containsKey("all")) return outcome(() -> getters.get("all").invoke(o));
        var fields = new StringJoiner(" ", "{", "}");
        getters.forEach((name, m) -> {
            String text = outcome(() -> m.invoke(o));
            fields.add(name + "=" + (VOLATILE.contains(name) && !text.matches("|null|-1|.*empty|throws .*") ? "*" : text));
        });
        return fields.toString();
    }
}
