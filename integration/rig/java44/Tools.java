import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's command line tools in one JVM. Each input line is a class and its arguments, separated
 * by NUL. After the tool's own output, both streams get a NUL, and standard output a line with the
 * exit status.
 */
public final class Tools {
    private static final PrintStream OUT = System.out;
    private static final PrintStream ERR = System.err;
    private static Integer status;

    /** Unwinds a tool that has asked to exit. */
    private static final class Exited extends Error {}

    public static void main(String[] unused) throws IOException {
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        System.setIn(InputStream.nullInputStream());
        Exit.setExitProcedure((int code, String message) -> exit(code));
        for (String line; (line = commands.readLine()) != null; ) {
            run(line.split("\0", -1));
            ERR.print('\0');
            ERR.flush();
            OUT.println("\0" + status);
            OUT.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void run(String[] command) {
        status = null;
        System.setOut(OUT);
        System.setErr(ERR);
        try {
            Class.forName(command[0]).getMethod("main", String[].class).invoke(null, (Object) Arrays.copyOfRange(command, 1, command.length));
            exit(0);
        } catch (Exited e) {
            return;
        } catch (ReflectiveOperationException e) {
            if (status == null) {
                (e instanceof InvocationTargetException ? e.getCause() : e).printStackTrace(ERR);
                status = 1;
            }
        }
    }

    /** A real exit does not return, so what the tool prints or returns while it unwinds is discarded. */
    private static void exit(int code) {
        if (status == null) {
            status = code;
            PrintStream discarded = new PrintStream(OutputStream.nullOutputStream());
            System.setOut(discarded);
            System.setErr(discarded);
        }
        throw new Exited();
    }
}
