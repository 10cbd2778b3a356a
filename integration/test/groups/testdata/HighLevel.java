import java.util.*;
import kafka.consumer.*;

/** Runs one ZooKeeper-based high-level consumer for each argument. lag_clients_test.go describes the arguments. */
public class HighLevel {
    public static void main(String[] args) {
        for (String arg : args) {
            Properties settings = new Properties(), script = new Properties();
            for (String word : arg.split(" ")) {
                String[] pair = word.split("=", 2);
                (pair[0].contains(".") ? settings : script).setProperty(pair[0], pair[1]);
            }
            String topic = script.getProperty("topic");
            Map<String, Integer> threads = Map.of(topic, Integer.valueOf(script.getProperty("streams", "1")));
            long hangAfter = Long.parseLong(script.getProperty("hangAfter", "-1")), workMs = Long.parseLong(script.getProperty("workMs", "0"));
            var streams = Consumer.createJavaConsumerConnector(new ConsumerConfig(settings)).createMessageStreams(threads).get(topic);
            for (var stream : streams) {
                long limit = stream == streams.get(0) ? hangAfter : -1;
                new Thread(() -> process(stream.iterator(), workMs, limit)).start();
            }
            System.out.println("ready");
        }
    }

    static void process(ConsumerIterator<byte[], byte[]> records, long workMs, long hangAfter) {
        try {
            for (long processed = 0; processed != hangAfter; processed++) {
                records.next();
                Thread.sleep(workMs);
            }
            Thread.sleep(Long.MAX_VALUE);
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }
}
