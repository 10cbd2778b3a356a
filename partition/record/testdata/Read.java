import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import org.apache.kafka.common.record.MemoryRecords;
import org.apache.kafka.common.record.Record;
import org.apache.kafka.common.record.RecordBatch;

/** Reads each line, a stored message set in hexadecimal, as a consumer does, and prints its records. */
public class Read {
    public static void main(String[] args) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            StringBuilder out = new StringBuilder();
            try {
                for (RecordBatch batch : MemoryRecords.readableRecords(ByteBuffer.wrap(HexFormat.of().parseHex(line))).batches()) {
                    batch.ensureValid();
                    for (Record r : batch) {
                        r.ensureValid();
                        out.append(r.offset() + "@" + r.timestamp() + "=" + (r.hasValue() ? StandardCharsets.UTF_8.decode(r.value()) : "") + ";");
                    }
                }
                System.out.println(out);
            } catch (RuntimeException e) {
                System.out.println("refused");
            }
        }
    }
}
