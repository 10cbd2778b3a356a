import java.io.IOException;
import java.io.PrintStream;
import java.util.Arrays;
import java.util.Scanner;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;

/** Prints what Kafka makes of principals: each line has rules, a tab and a principal. EXAMPLE.COM is its own realm. */
public class Names {
    public static void main(String[] args) throws IOException {
        PrintStream out = new PrintStream(System.out, true, "UTF-8");
        Scanner in = new Scanner(System.in, "UTF-8");
        while (in.hasNextLine()) {
            String[] line = in.nextLine().split("\t");
            String said;
            try {
                KerberosShortNamer names = KerberosShortNamer.fromUnparsedRules("EXAMPLE.COM", Arrays.asList(line[0].split(",")));
                said = "= " + names.shortName(KerberosName.parse(line[1]));
            } catch (IOException e) {
                said = "none";
            } catch (RuntimeException e) {
                said = "wrong";
            }
            out.println(said);
        }
    }
}
