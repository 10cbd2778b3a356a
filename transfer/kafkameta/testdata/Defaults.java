import java.lang.reflect.*;
import java.util.*;

/**
 * Prints a release's broker defaults and topic keys: javac Defaults.java, then java -cp '.:KAFKA/lib/*' Defaults > defaults-RELEASE.tsv.
 * Kafka 0.8 has no ConfigDef for brokers; its defaults are in internal/cluster/config/testdata.
 */
public class Defaults {
    public static void main(String[] args) throws Exception {
        Properties given = new Properties();
        given.put("zookeeper.connect", "localhost:2181");
        given.put("broker.id", "0");
        Class<?> broker = Class.forName("kafka.server.KafkaConfig");
        try {
            Object config = broker.getMethod("fromProps", Properties.class).invoke(null, given);
            new TreeMap<Object, Object>((Map<?, ?>) broker.getMethod("values").invoke(config)).forEach((key, value) -> {
                if (!given.containsKey(key) && (value instanceof Number || value instanceof Boolean)) {
                    System.out.println("broker\t" + key + "\t" + value);
                }
            });
        } catch (NoSuchMethodException old) {
            System.err.println("no broker defaults in this release");
        }
        Class<?> topic;
        try {
            topic = Class.forName("kafka.log.LogConfig");
        } catch (ClassNotFoundException moved) {
            topic = Class.forName("org.apache.kafka.storage.internals.log.LogConfig");
        }
        for (Method m : topic.getMethods()) {
            if (m.getName().equalsIgnoreCase("configNames")) {
                for (String name : new TreeSet<>(Arrays.asList(m.invoke(null).toString().replaceAll("^\\w*[(\\[]|[)\\]]$", "").split(", ")))) {
                    System.out.println("topic\t" + name);
                }
            }
        }
    }
}
