import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The Java producer of refused_first_batch_test.go, which describes the arguments and the output. */
public class Refused {
    public static void main(String[] args) throws Exception {
        for (String refusal : Arrays.asList(args).subList(2, args.length)) {
            Map<String, Object> config = Map.of("bootstrap.servers", args[0], "enable.idempotence", true, "linger.ms", 0);
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            var sent = new ArrayList<Future<RecordMetadata>>();
            for (int i = 0; i < 6; i++) {
                String fault = i == 0 ? refusal : "";
                byte[] key = fault.equals("no-key") ? null : String.valueOf(i).getBytes();
                long timestamp = fault.equals("timestamp") ? 1 : System.currentTimeMillis();
                byte[] value = new byte[fault.equals("too-large") ? 20000 : 9000];
                sent.add(producer.send(new ProducerRecord<>(args[1] + refusal, 0, timestamp, key, value)));
            }
            System.out.println("sent " + refusal);
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(30); // 1.1.1 has no delivery timeout
            var acknowledged = new StringBuilder();
            for (int i = 0; i < sent.size(); i++) {
                try {
                    sent.get(i).get(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
                    acknowledged.append(i);
                } catch (ExecutionException | TimeoutException e) {
                    System.err.println(refusal + ", record " + i + ": " + e);
                }
            }
            System.out.println("acknowledged " + refusal + " " + acknowledged);
        }
    }
}
