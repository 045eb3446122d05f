#!/usr/bin/env bash
# confluent-kafka 2.16.2 (Python).
# Surprise: With the schema id in a header, AvroDeserializer refuses values of fewer than 6 bytes.
#
# With header_schema_id_serializer the id of the schema travels in a header, and the value is plain Avro. The deserializer
# still demands more than the 5 bytes of the prefix that the value no longer has. So it raises an error for short values
# that the serializer of the same library has written, such as a key that is a small number. Longer values of the same
# schema are read. With the id in the value, which is the default, all are read.
#
# Guessed before: the deserializer reads whatever the serializer has written.
#
# Seen: the order with a note of 3 letters is refused with a SerializationError, the one with 4 letters is read.
#
# Needs Python and the internet. The registry is the mock in the library.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
python3 -m venv env
env/bin/pip install --quiet --disable-pip-version-check 'confluent-kafka[avro]==2.16.2'
cat > main.py <<'PY'
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext, SerializationError

SCHEMA = '{"type":"record","name":"Order","fields":[{"name":"id","type":"int"},{"name":"note","type":"string"}]}'
registry = SchemaRegistryClient.new_client({"url": "mock://"})
write = AvroSerializer(registry, SCHEMA, conf={"schema.id.serializer": header_schema_id_serializer})
for note in "new", "paid":
    context = SerializationContext("orders", MessageField.VALUE, [])
    data = write({"id": 7, "note": note}, context)
    try:
        print(len(data), "bytes:", AvroDeserializer(registry)(data, context))
    except SerializationError:
        print(len(data), "bytes: SerializationError")
PY
seen=$(env/bin/python main.py 2> python.log) || { cat python.log; exit 2; }
echo "$seen"
[ "$seen" = $'5 bytes: SerializationError\n6 bytes: {\'id\': 7, \'note\': \'paid\'}' ] || { echo "this has changed"; exit 1; }
