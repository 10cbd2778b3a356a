import java.util.List;
import kafka.consumer.BaseConsumerRecord;
import kafka.tools.MirrorMaker;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.log4j.Level;
import org.apache.log4j.Logger;

/** Makes MirrorMaker print its records instead of forwarding them. See hosts in liveness_hosts_test.go for the format. */
@SuppressWarnings("deprecation")
public final class PrintingHandler implements MirrorMaker.MirrorMakerMessageHandler {
    private final String group;

    public PrintingHandler(String group) {
        this.group = group;
        Logger.getLogger("kafka.consumer.ZookeeperConsumerConnector").setLevel(Level.INFO);
    }

    @Override
    public List<ProducerRecord<byte[], byte[]>> handle(BaseConsumerRecord record) {
        String thread = Thread.currentThread().getName(); // each is a member of the group
        String member = thread.substring(thread.lastIndexOf('-') + 1);
        System.out.println(group + " record " + record.topic() + " " + record.partition() + " " + record.offset() + " " + member);
        return List.of();
    }
}
