"""Confluent's serializer for Python, with messages that are declared after a map; see TestOutsideMessagesAfterAMap."""
import sys

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

FILE = """name: "m.proto" syntax: "proto3" message_type { name: "M"
field { name: "m" number: 1 type: TYPE_MESSAGE label: LABEL_REPEATED type_name: ".M.MEntry" }
nested_type { name: "MEntry" options { map_entry: true }
  field { name: "key" number: 1 type: TYPE_INT32 label: LABEL_OPTIONAL } field { name: "value" number: 2 type: TYPE_INT32 label: LABEL_OPTIONAL } }
nested_type { name: "A" field { name: "a" number: 1 type: TYPE_INT32 label: LABEL_OPTIONAL } }
nested_type { name: "B" field { name: "b" number: 1 type: TYPE_INT32 label: LABEL_OPTIONAL } } }"""
descriptor_pool.Default().Add(text_format.Parse(FILE, descriptor_pb2.FileDescriptorProto()))

for name in "AB":
    message = message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName("M." + name))
    write = ProtobufSerializer(message, SchemaRegistryClient({"url": sys.argv[1]}))
    print(write(message(**{name.lower(): 7}), SerializationContext("nested", MessageField.VALUE)).hex())
