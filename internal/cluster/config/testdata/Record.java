import java.lang.reflect.*;
import java.nio.file.*;
import java.util.*;
import java.util.regex.Pattern;

/**
 * Prints how the KafkaConfig on the class path reads configurations, in tab-separated lines.
 *
 *   key, NAME, TYPE, DEFAULT, then each accepted value as INPUT or INPUT=>VALUE ("?" if the value is not exposed)
 *   file, a line of scenarios.txt that is accepted, then NAME=VALUE for the results that depend on several keys
 */
public class Record {
    static Class<?> type;
    static final Set<String> lookedUp = new TreeSet<>();

    static boolean declaresKeys() {
        return type.getSuperclass().getName().startsWith("org.apache.kafka.");
    }

    static Object call(Object on, String... names) {
        for (String name : names)
            for (Method m : on.getClass().getMethods())
                if (m.getName().equalsIgnoreCase(name) && m.getParameterCount() == 0)
                    try {
                        return m.invoke(on);
                    } catch (ReflectiveOperationException e) {
                        return null;
                    }
        return null;
    }

    static Object field(Object of, String name) throws Exception {
        Field f = Arrays.stream(of.getClass().getDeclaredFields()).filter(d -> d.getName().endsWith(name)).findFirst().get(); // Scala adds prefixes
        f.setAccessible(true);
        return f.get(of);
    }

    static String text(Object value) throws Exception {
        if (value == null) return "";
        if (value instanceof List) return value.toString().replaceAll("^\\[|\\]$", "").replace(", ", ",");
        if (value instanceof Class<?> c) return c.getName();
        if (!(value instanceof scala.collection.Iterable<?> items)) return value.toString();
        List<Object> all = new ArrayList<>();
        for (scala.collection.Iterator<?> i = items.iterator(); i.hasNext(); ) {
            Object item = i.next(), address = call(item, "connectionString");
            all.add(address == null ? item : address + "/" + call(item, "securityProtocol"));
        }
        return text(all);
    }

    static Object parse(String... settings) throws Exception {
        Properties p = new Properties() {
            @Override
            public boolean containsKey(Object key) {
                lookedUp.add(key.toString());
                return super.containsKey(key);
            }
        };
        p.put("zookeeper.connect", "localhost:2181");
        if (!declaresKeys()) p.put("broker.id", "0");
        for (String s : settings) p.put(s.split("=", 2)[0], s.split("=", 2)[1]);
        try {
            try {
                return type.getMethod("fromProps", Properties.class, boolean.class).invoke(null, p, false);
            } catch (NoSuchMethodException e) {
                return type.getConstructor(Properties.class).newInstance(p);
            }
        } catch (InvocationTargetException e) {
            return null;
        }
    }

    static String value(Object config, String key) throws Exception {
        if (call(config, "values") instanceof Map<?, ?> values) return text(values.get(key));
        Object value = call(config, key.replace(".", ""));
        return value == null ? "?" : text(value);
    }

    static void key(String key, String kind, String validator) throws Exception {
        String preset = value(parse(), key);
        Set<String> inputs = new LinkedHashSet<>(List.of("", preset));
        if (validator.startsWith("["))
            Pattern.compile("[-\\w]+(\\.\\d+)?").matcher(validator).results().limit(8).forEach(m -> inputs.add(m.group()));
        inputs.addAll(switch (kind) {
            case "INT", "SHORT", "LONG" -> List.of("-2", "-1", "0", "1", "+050", "20000 ", "2147483647", "9223372036854775807");
            case "DOUBLE" -> List.of("-1", "0", ".25", "0.5d", "1", "1e7");
            case "BOOLEAN" -> List.of("TRUE", "false ");
            case "LIST" -> List.of(preset + ",", preset + " , " + preset);
            case "CLASS" -> List.of("java.lang.Object");
            default -> List.of("x", preset.toUpperCase());
        });
        inputs.remove("?");
        StringBuilder line = new StringBuilder(String.join("\t", "key", key, kind, preset));
        for (String input : inputs) {
            Object config = parse(key + "=" + input);
            if (config == null) continue;
            String value = value(config, key);
            line.append("\t" + input + (value.equals(input) && !input.isEmpty() ? "" : "=>" + value));
        }
        System.out.println(line);
    }

    public static void main(String[] args) throws Exception {
        type = Class.forName("kafka.server.KafkaConfig");
        if (declaresKeys()) {
            Object companion = Class.forName("kafka.server.KafkaConfig$").getField("MODULE$").get(null);
            for (var e : new TreeMap<>((Map<?, ?>) call(field(companion, "configDef"), "configKeys")).entrySet())
                key(text(e.getKey()), text(field(e.getValue(), "type")), text(field(e.getValue(), "validator")));
        } else { // Kafka 0.8 declares no keys
            parse();
            for (String key : List.copyOf(lookedUp))
                key(key, parse(key + "=x") != null ? "STRING" : parse(key + "=true") != null ? "BOOLEAN" : parse(key + "=.5") != null ? "DOUBLE" : "LONG", "");
        }
        for (String scenario : Files.readAllLines(Path.of(args[0]))) {
            Object config = parse(scenario.split("\\|"));
            if (config == null) continue;
            StringBuilder line = new StringBuilder("file\t" + scenario);
            for (String name : List.of("logRetentionTimeMillis", "logRollTimeMillis", "logRollTimeJitterMillis", "logDirs", "listeners", "advertisedListeners",
                    "logMessageTimestampBeforeMaxMs", "logMessageTimestampAfterMaxMs")) {
                String[] names = {name, name.equals("advertisedListeners") ? "effectiveAdvertisedBrokerListeners" : name};
                String value = text(call(config, names));
                if (!value.equals(text(call(parse(), names)))) line.append("\t" + name + "=" + value);
            }
            System.out.println(line);
        }
    }
}
