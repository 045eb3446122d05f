import com.fasterxml.jackson.databind.JsonNode;
import io.strimzi.kafka.oauth.common.JSONUtil;
import io.strimzi.kafka.oauth.jsonpath.JsonPathFilterQuery;
import io.strimzi.kafka.oauth.jsonpath.JsonPathQuery;
import java.util.Scanner;

/** Reads lines with a kind, a query and claims between tabs, and prints Strimzi's result for each. */
public class Claims {
    public static void main(String[] args) throws Exception {
        for (Scanner in = new Scanner(System.in, "UTF-8"); in.hasNextLine(); ) {
            String[] fields = in.nextLine().split("\t");
            JsonNode claims = JSONUtil.readJSON(fields[2], JsonNode.class);
            try {
                if (fields[0].equals("filter")) {
                    System.out.println(JsonPathFilterQuery.parse(fields[1]).matches(claims));
                } else {
                    System.out.println(JsonPathQuery.parse(fields[1]).apply(claims));
                }
            } catch (RuntimeException e) {
                System.out.println("error");
            }
        }
    }
}
