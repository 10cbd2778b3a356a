import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * An application of Kafka Streams 4.4 that counts the words of a topic: the coordinator assigns its tasks (KIP-1071), the words go through a repartition topic
 * and the counts are in a store, exactly once. It says its state, and ends with its input. Java compiles this file when it is run.
 */
public final class Counter {
    public static void main(String[] args) throws Exception {
        if (args.length < 5) {
            System.err.println("Counter host:port,... application from into folder [name=value...]");
            System.exit(2);
        }
        Properties p = new Properties();
        p.put("bootstrap.servers", args[0]);
        p.put("application.id", args[1]);
        p.put("state.dir", args[4]);
        p.put("group.protocol", "streams");
        p.put("processing.guarantee", "exactly_once_v2");
        p.put("num.stream.threads", "2");
        p.put("commit.interval.ms", "100");
        p.put("statestore.cache.max.bytes", "0"); // each count is written, not only the last
        p.put("default.key.serde", Serdes.StringSerde.class.getName());
        p.put("default.value.serde", Serdes.StringSerde.class.getName());
        for (int i = 5; i < args.length; i++) {
            String[] pair = args[i].split("=", 2);
            p.put(pair[0], pair[1]);
        }
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> words = builder.stream(args[2]);
        words.groupBy((key, word) -> word, Grouped.as("words"))
            .count(Materialized.as("counts"))
            .toStream()
            .to(args[3], Produced.with(Serdes.String(), Serdes.Long()));
        KafkaStreams streams = new KafkaStreams(builder.build(), p);
        streams.setStateListener((now, before) -> say("state", now.name()));
        streams.setUncaughtExceptionHandler(e -> {
            say("failed", e.toString());
            return org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
        while (System.in.read() >= 0) { }
        say("closed", Boolean.toString(streams.close(Duration.ofSeconds(30))));
    }

    private static void say(String event, String message) {
        System.out.println("{\"event\":\"" + event + "\",\"message\":\"" + message.replace('\\', '/').replace('"', '\'').replace('\n', ' ') + "\"}");
        System.out.flush();
    }
}
