import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import kafka.consumer.Blacklist;
import kafka.consumer.Consumer;
import kafka.consumer.ConsumerConfig;
import kafka.consumer.ConsumerIterator;
import kafka.consumer.KafkaStream;
import kafka.consumer.Whitelist;
import kafka.javaapi.consumer.ConsumerConnector;
import kafka.message.MessageAndMetadata;
import org.apache.log4j.Level;
import org.apache.log4j.Logger;

/** Runs consumers of any groups with Kafka 0.8.1 to 1.1. See hosts in liveness_hosts_test.go for the protocol. */
public final class Host {
    private static final Map<String, Host> MEMBERS = new ConcurrentHashMap<>();

    private final String group;
    private final String member;
    private final Properties properties = new Properties();
    private final CountDownLatch stop = new CountDownLatch(1);
    private volatile boolean failing;
    private ConsumerConnector connector;

    public static void main(String[] args) {
        com.yammer.metrics.Metrics.defaultRegistry();
        com.yammer.metrics.reporting.JmxReporter.shutdownDefault();
        Logger.getLogger("kafka.consumer.ZookeeperConsumerConnector").setLevel(Level.INFO);
        for (Scanner input = new Scanner(System.in); input.hasNextLine();) {
            String[] words = input.nextLine().split(" ");
            if (words[0].equals("start")) {
                Host member = new Host(words);
                MEMBERS.put(words[1] + " " + words[2], member);
                new Thread(member::run).start();
            } else if (words[0].equals("stop")) {
                MEMBERS.remove(words[1] + " " + words[2]).stop.countDown();
            } else {
                MEMBERS.values().stream().filter(m -> m.group.equals(words[1])).forEach(m -> m.failing = words[0].equals("fail"));
            }
        }
    }

    private Host(String[] words) {
        group = words[1];
        member = words[2];
        for (String property : List.of(words).subList(3, words.length)) {
            String[] pair = property.split("=", 2);
            properties.put(pair[0], pair[1]);
        }
    }

    private String setting(String name) {
        return properties.getProperty("app." + name, "");
    }

    private void run() {
        String outcome = "failed";
        connector = Consumer.createJavaConsumerConnector(new ConsumerConfig(properties));
        try {
            if (!setting("listener").isEmpty()) { // the interface is newer than the version that this is compiled with
                Class<?> listener = Class.forName("kafka.javaapi.consumer.ConsumerRebalanceListener");
                connector.getClass().getMethod("setConsumerRebalanceListener", listener)
                    .invoke(connector, Proxy.newProxyInstance(listener.getClassLoader(), new Class<?>[] {listener}, this::listen));
            }
            subscribe().forEach(stream -> new Thread(() -> read(stream)).start());
            System.out.println(group + " started " + member);
            outcome = "stopped";
            while (!stop.await(1, TimeUnit.SECONDS)) {
                if (!setting("commit").equals("auto")) {
                    commit();
                }
            }
        } catch (Exception e) {
            e.printStackTrace();
        }
        // A shutdown matches every metric of the process against a pattern for each of its own.
        var metrics = com.yammer.metrics.Metrics.defaultRegistry();
        List.copyOf(metrics.allMetrics().keySet()).forEach(metrics::removeMetric);
        connector.shutdown();
        System.out.println(group + " " + outcome + " " + member);
    }

    private void commit() {
        try {
            connector.commitOffsets();
        } catch (RuntimeException e) {
            e.printStackTrace(); // the next commit covers this one
        }
    }

    private List<KafkaStream<byte[], byte[]>> subscribe() {
        int streams = Integer.parseInt(setting("streams"));
        if (!setting("whitelist").isEmpty()) {
            return connector.createMessageStreamsByFilter(new Whitelist(setting("whitelist")), streams);
        }
        if (!setting("blacklist").isEmpty()) {
            return connector.createMessageStreamsByFilter(new Blacklist(setting("blacklist")), streams);
        }
        Map<String, Integer> topics = new HashMap<>();
        for (String topic : setting("topics").split(",")) {
            topics.put(topic.split(":")[0], Integer.valueOf(topic.split(":")[1]));
        }
        List<KafkaStream<byte[], byte[]>> all = new ArrayList<>();
        connector.createMessageStreams(topics).values().forEach(all::addAll);
        return all;
    }

    private Object listen(Object proxy, Method callback, Object[] args) throws InterruptedException {
        String step = callback.getName().equals("beforeReleasingPartitions") ? "release" : "start";
        if (setting("listener").equals("failing-" + step) && failing) {
            throw new IllegalStateException("the application's database is down");
        }
        if (setting("listener").equals("slow-" + step)) {
            Thread.sleep(Long.parseLong(setting("delay")));
        }
        if (step.equals("release") && setting("commit").equals("listener")) {
            commit();
        }
        if (step.equals("start") && setting("listener").equals("lookup") && !setting("lookup").isEmpty()) {
            for (String topic : setting("lookup").split(",")) {
                Objects.requireNonNull(((Map<?, ?>) args[1]).get(topic), "the assignment lacks " + topic);
            }
        }
        return null;
    }

    private void read(KafkaStream<byte[], byte[]> stream) {
        for (ConsumerIterator<byte[], byte[]> records = stream.iterator(); records.hasNext();) {
            MessageAndMetadata<byte[], byte[]> record = records.next();
            System.out.println(group + " record " + record.topic() + " " + record.partition() + " " + record.offset() + " " + member);
        }
    }
}
