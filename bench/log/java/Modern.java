import java.util.Scanner;
import org.apache.kafka.tools.ProducerPerformance;

/** Runs ProducerPerformance with the arguments on each input line. */
public class Modern {
    public static void main(String[] unused) throws Exception {
        for (Scanner in = new Scanner(System.in); in.hasNextLine(); ) {
            String[] args = in.nextLine().split(" ");
            System.out.println("start");
            ProducerPerformance.main(args);
            System.out.println("end\nclosed");
        }
    }
}
