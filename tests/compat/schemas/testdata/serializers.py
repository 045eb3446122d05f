"""Confluent's serializers for Python; see TestSerializers."""
import sys

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

url, prefix, AVRO, JSON, _ = sys.argv[1:]
FILE = """name: "order.proto" package: "shop" syntax: "proto3" message_type { name: "Order"
field { name: "id" number: 1 type: TYPE_INT32 label: LABEL_OPTIONAL } field { name: "note" number: 2 type: TYPE_STRING label: LABEL_OPTIONAL } }"""
descriptor_pool.Default().Add(text_format.Parse(FILE, descriptor_pb2.FileDescriptorProto()))
Order = message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName("shop.Order"))
ORDER = {"id": 7, "note": "a"}


def login(name):
    return SchemaRegistryClient({"url": url, "basic.auth.user.info": "%s:%s-secret" % (name, name)})


def status(attempt):
    try:
        attempt()
    except SchemaRegistryError as e:
        return e.http_status_code
    return 200


for name, write, read in [
    ("avro", lambda r, c: AvroSerializer(r, AVRO)(ORDER, c), lambda r, d, c: AvroDeserializer(r)(d, c)["id"]),
    ("json", lambda r, c: JSONSerializer(JSON, r)(ORDER, c), lambda r, d, c: JSONDeserializer(None, schema_registry_client=r)(d, c)["id"]),
    ("protobuf", lambda r, c: ProtobufSerializer(Order, r)(Order(**ORDER), c), lambda r, d, c: ProtobufDeserializer(Order, {}, r)(d, c).id),
]:
    context = SerializationContext(prefix + name, MessageField.VALUE)
    data = write(login("bob"), context)
    print(name, data.hex(), read(login("bob"), data, context),
          status(lambda: write(login("carl"), context)), status(lambda: read(login("carl"), data, context)))
