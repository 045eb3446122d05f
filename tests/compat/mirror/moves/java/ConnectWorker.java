import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.cli.ConnectDistributed;

/** ConnectWorker is a worker of Kafka Connect in distributed mode. See jvm_test.go for the commands. */
public class ConnectWorker {
    public static void main(String[] args) throws Exception {
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String file; (file = commands.readLine()) != null; ) {
            var worker = new ConnectDistributed().startConnect(Utils.propsToStringMap(Utils.loadProps(file)));
            System.out.println("done");
            commands.readLine();
            worker.stop();
            System.out.println("done");
        }
    }
}
