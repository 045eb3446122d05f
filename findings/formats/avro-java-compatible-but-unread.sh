#!/usr/bin/env bash
# avro 1.11.4 and 1.12.2 (Apache Avro for Java).
# Surprise: SchemaCompatibility accepts three changes of a schema after which the reader refuses old messages.
#
# SchemaCompatibility says whether a reader with a new schema can read data of an old one, and registries use it to
# accept new schemas. It says COMPATIBLE for these changes, and GenericDatumReader then throws an exception:
#
# 1. An enum gets another namespace and becomes optional.
# 2. A record gets another namespace, and one of its fields is renamed with an alias.
# 3. A field is renamed with an alias, and the old schema has a default that contains the field's record.
#
# The check compares names without namespaces. The reader uses full names to choose the branch of a union and to apply
# aliases. An alias with the old full name of the type avoids 1 and 2. In 3 the reader renames the field in the old
# schema but not in its default, and then refuses that default.
#
# Guessed before: a message is read if the check says COMPATIBLE.
#
# Seen: "expecting union", "missing required field amount" and "Invalid default for field total", in both versions.
#
# Needs Java 17, Maven and the internet.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat > pom.xml <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId>
  <artifactId>finding</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.avro</groupId>
      <artifactId>avro</artifactId>
      <version>${avro.version}</version>
    </dependency>
  </dependencies>
</project>
XML
cat > Main.java <<'JAVA'
import java.io.ByteArrayOutputStream;
import org.apache.avro.AvroTypeException;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;

public class Main {
    static void change(String before, String after, String json) throws Exception {
        Schema older = new Schema.Parser().parse(before.replace('\'', '"'));
        Schema newer = new Schema.Parser().parse(after.replace('\'', '"'));
        Object value = new GenericDatumReader<>(older).read(null, DecoderFactory.get().jsonDecoder(older, json.replace('\'', '"')));
        ByteArrayOutputStream message = new ByteArrayOutputStream();
        new GenericDatumWriter<>(older).write(value, EncoderFactory.get().directBinaryEncoder(message, null));

        System.out.print(SchemaCompatibility.checkReaderWriterCompatibility(newer, older).getType() + ": ");
        try {
            System.out.println(new GenericDatumReader<>(older, newer).read(null, DecoderFactory.get().binaryDecoder(message.toByteArray(), null)));
        } catch (AvroTypeException e) {
            System.out.println(e.getMessage().split("[:\\[]")[0]);
        }
    }

    static String record(String name, String field) {
        return "{'type': 'record', 'name': '" + name + "', 'fields': [" + field + "]}";
    }

    public static void main(String[] args) throws Exception {
        String price = "{'name': 'price', 'type': 'long'}";
        String amount = "{'name': 'amount', 'aliases': ['price'], 'type': 'long'}";
        change(record("Order", "{'name': 'state', 'type': {'type': 'enum', 'name': 'shop.State', 'symbols': ['PAID']}}"),
               record("Order", "{'name': 'state', 'type': ['null', {'type': 'enum', 'name': 'sales.State', 'symbols': ['PAID']}]}"),
               "{'state': 'PAID'}");
        change(record("shop.Order", price), record("sales.Order", amount), "{'price': 4200}");
        change(record("Order", "{'name': 'total', 'type': " + record("Money", price) + ", 'default': {'price': 0}}"),
               record("Order", "{'name': 'total', 'type': " + record("Money", amount) + ", 'default': {'amount': 0}}"),
               "{'total': {'price': 4200}}");
    }
}
JAVA
for version in 1.11.4 1.12.2; do
	mvn --quiet --batch-mode -Davro.version=$version dependency:build-classpath -Dmdep.outputFile=classpath > mvn.log 2>&1 || { cat mvn.log; exit 2; }
	seen=$(java -cp "$(cat classpath)" Main.java 2> java.log) || { cat java.log; exit 2; }
	printf '%s\n%s\n' $version "$seen"
	[ "$seen" = 'COMPATIBLE: Found shop.State, expecting union
COMPATIBLE: Found shop.Order, expecting sales.Order, missing required field amount
COMPATIBLE: Invalid default for field total' ] || { echo "this has changed"; exit 1; }
done
