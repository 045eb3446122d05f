import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.HexFormat;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;

/**
 * Reads lines of an API key, a version and a request in hexadecimal, and prints each that this version of
 * Apache Kafka can read, followed by its response for COORDINATOR_NOT_AVAILABLE.
 */
public class ErrorResponses {
    public static void main(String[] args) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            String[] fields = line.split(" ");
            short version = Short.parseShort(fields[1]);
            byte[] body = fields.length > 2 ? HexFormat.of().parseHex(fields[2]) : new byte[0];
            try {
                AbstractRequest request = AbstractRequest.parseRequest(ApiKeys.forId(Short.parseShort(fields[0])), version,
                    new ByteBufferAccessor(ByteBuffer.wrap(body))).request;
                AbstractResponse response = request.getErrorResponse(0, Errors.COORDINATOR_NOT_AVAILABLE.exception());
                ByteBuffer out = org.apache.kafka.common.protocol.MessageUtil.toByteBufferAccessor(response.data(), version).buffer();
                byte[] bytes = new byte[out.remaining()];
                out.get(bytes);
                System.out.println(line + " " + HexFormat.of().formatHex(bytes));
            } catch (RuntimeException | AssertionError e) {
                System.err.println(line + " " + e);
            }
        }
    }
}
