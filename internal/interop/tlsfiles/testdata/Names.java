import java.io.IOException;
import java.io.PrintStream;
import java.util.Scanner;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/** Prints what Kafka makes of distinguished names: each line has rules, a tab and a name. */
public class Names {
    public static void main(String[] args) throws IOException {
        PrintStream out = new PrintStream(System.out, true, "UTF-8");
        Scanner in = new Scanner(System.in, "UTF-8");
        while (in.hasNextLine()) {
            String[] line = in.nextLine().split("\t");
            String said;
            try {
                said = "= " + SslPrincipalMapper.fromRules(line[0]).getName(line[1]);
            } catch (IOException e) {
                said = "none";
            } catch (RuntimeException e) {
                said = "wrong";
            }
            out.println(said);
        }
    }
}
