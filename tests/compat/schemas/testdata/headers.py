"""Confluent's serializers for Python, with the GUID of the schema in a header; see TestOutsideGUIDsInHeaders."""
import sys

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

url, bootstrap, AVRO, JSON = sys.argv[1:]
FILE = """name: "order.proto" package: "shop" syntax: "proto3" message_type { name: "First" } message_type { name: "Order"
field { name: "id" number: 1 type: TYPE_INT32 label: LABEL_OPTIONAL } field { name: "note" number: 2 type: TYPE_STRING label: LABEL_OPTIONAL } }"""
descriptor_pool.Default().Add(text_format.Parse(FILE, descriptor_pb2.FileDescriptorProto()))
Order = message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName("shop.Order"))
ORDER = {"id": 7, "note": "a"}
PADDING = bytes(5)  # AvroDeserializer 2.16.2 rejects data of fewer than 6 bytes, also if the id is in a header
CONF = {"schema.id.serializer": header_schema_id_serializer}

producer = Producer({"bootstrap.servers": bootstrap})
for topic, write, read in [
    ("avro", lambda r, c: AvroSerializer(r, AVRO, conf=CONF)(ORDER, c), lambda r, d, c: AvroDeserializer(r)(d + PADDING, c)["id"]),
    ("json", lambda r, c: JSONSerializer(JSON, r, conf=CONF)(ORDER, c), lambda r, d, c: JSONDeserializer(None, schema_registry_client=r)(d, c)["id"]),
    ("protobuf", lambda r, c: ProtobufSerializer(Order, r, CONF)(Order(**ORDER), c), lambda r, d, c: ProtobufDeserializer(Order, {}, r)(d, c).id),
]:
    context = SerializationContext(topic, MessageField.VALUE, [])
    data = write(SchemaRegistryClient({"url": url}), context)
    errors = []
    for to in topic, "other":
        producer.produce(to, data, headers=context.headers, on_delivery=lambda error, _: errors.append(error and error.name()))
        producer.flush()
    print(topic, read(SchemaRegistryClient({"url": url}), data, context), *errors)
