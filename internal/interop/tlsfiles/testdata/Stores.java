import java.io.File;
import java.security.KeyStore;
import java.security.cert.X509Certificate;
import java.util.*;
import java.util.stream.Stream;
import javax.net.ssl.*;

/** For each file name and password, prints the chain that Java serves and the certificates that it trusts. */
public class Stores {
    static Stream<String> names(X509Certificate[] certs) {
        return certs == null ? Stream.empty() : Stream.of(certs).map(c -> c.getSubjectX500Principal().getName());
    }

    public static void main(String[] args) throws Exception {
        for (Scanner in = new Scanner(System.in); in.hasNextLine(); ) {
            String[] line = in.nextLine().split(" ");
            char[] password = line.length > 1 ? line[1].toCharArray() : null;
            KeyStore store = KeyStore.getInstance(new File(line[0]), password);
            KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
            keys.init(store, password);
            X509KeyManager key = (X509KeyManager) keys.getKeyManagers()[0];
            TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
            trust.init(store);
            System.out.println(String.join(",", names(key.getCertificateChain(key.chooseServerAlias("EC", null, null))).toList()) + "|"
                + String.join(",", names(((X509TrustManager) trust.getTrustManagers()[0]).getAcceptedIssuers()).sorted().toList()));
        }
    }
}
