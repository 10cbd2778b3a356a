import java.io.ByteArrayInputStream;
import java.nio.charset.StandardCharsets;
import java.util.*;

/** Loads each hex-encoded line as a properties file, and prints the entries in hex. */
public class Load {
    static String hex(Object text) {
        return HexFormat.of().formatHex(text.toString().getBytes(StandardCharsets.UTF_8));
    }

    public static void main(String[] args) throws Exception {
        for (Scanner in = new Scanner(System.in); in.hasNextLine(); ) {
            Properties file = new Properties();
            try {
                file.load(new ByteArrayInputStream(HexFormat.of().parseHex(in.nextLine())));
                System.out.println(file.entrySet().stream().map(e -> hex(e.getKey()) + "=" + hex(e.getValue())).sorted().toList());
            } catch (IllegalArgumentException e) {
                System.out.println("refused");
            }
        }
    }
}
