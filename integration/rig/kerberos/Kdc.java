import java.io.File;
import java.util.Arrays;
import org.apache.kerby.kerberos.kerb.server.KdcConfigKey;
import org.apache.kerby.kerberos.kerb.server.SimpleKdcServer;

/**
 * The KDC of the realm EXAMPLE.COM, by Apache Kerby. Each argument after the port and the folder is a keytab to write there, with its principals:
 * kafka.keytab=kafka/localhost,kafka/127.0.0.1
 */
public class Kdc {
    public static void main(String[] args) throws Exception {
        SimpleKdcServer kdc = new SimpleKdcServer();
        kdc.getKdcConfig().setString(KdcConfigKey.ENCRYPTION_TYPES, "aes256-cts-hmac-sha1-96 aes128-cts-hmac-sha1-96");
        kdc.setKdcRealm("EXAMPLE.COM");
        kdc.setKdcHost("127.0.0.1");
        kdc.setKdcTcpPort(Integer.parseInt(args[0]));
        kdc.setAllowUdp(false);
        kdc.setWorkDir(new File(args[1]));
        kdc.init();
        kdc.start();
        for (String keytab : Arrays.asList(args).subList(2, args.length)) {
            String[] whose = keytab.split("=");
            kdc.createAndExportPrincipals(new File(args[1], whose[0]), whose[1].split(","));
        }
        System.out.println("the KDC serves");
    }
}
