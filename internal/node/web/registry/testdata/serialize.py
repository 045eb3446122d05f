"""Writes records with Confluent's serializers and reads them back, as the users bob and carl."""
import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2  # noqa: F401

bootstrap, registry = sys.argv[1:]
SCHEMA = '{"type": "record", "name": "Order", "namespace": "com.acme", "fields": [{"name": "id", "type": "long"}]}'
MORE = SCHEMA.replace("}]}", '}, {"name": "note", "type": "string", "default": "none"}]}')


def login(name):
    return {"bootstrap.servers": bootstrap, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
            "sasl.username": name, "sasl.password": name + "-secret"}


def schemas(name):
    return SchemaRegistryClient({"url": registry, "basic.auth.user.info": "%s:%s-secret" % (name, name)})


value = SerializationContext("orders", MessageField.VALUE)
producer, failed = Producer(login("bob")), []
for schema, record in (SCHEMA, {"id": 1}), (MORE, {"id": 2, "note": "new"}):
    data = AvroSerializer(schemas("bob"), schema)(record, value)
    producer.produce("orders", data, partition=0, on_delivery=lambda err, _: err and failed.append(err))
assert producer.flush(30) == 0 and not failed, failed

consumer = Consumer(dict(login("bob"), **{"group.id": "none", "enable.auto.commit": False}))
consumer.assign([TopicPartition("orders", 0, 0)])
read = AvroDeserializer(schemas("bob"), MORE)
records = consumer.consume(2, 30)
assert not any(r.error() for r in records), [r.error() for r in records]
got = [read(r.value(), value) for r in records]
consumer.close()
assert got == [{"id": 1, "note": "none"}, {"id": 2, "note": "new"}], got

FILE = """name: "invoice.proto" package: "shop" syntax: "proto3" dependency: "google/protobuf/timestamp.proto"
message_type { name: "Invoice" field { name: "id" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL }
field { name: "at" number: 2 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" label: LABEL_OPTIONAL } }
options { java_multiple_files: true }"""
descriptor_pool.Default().Add(text_format.Parse(FILE, descriptor_pb2.FileDescriptorProto()))
Invoice = message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName("shop.Invoice"))
key, deprecated = SerializationContext("orders", MessageField.KEY), {"use.deprecated.format": False}
written = ProtobufSerializer(Invoice, schemas("bob"), deprecated)(Invoice(id=7), key)
assert ProtobufDeserializer(Invoice, deprecated, schemas("bob"))(written, key).id == 7

JSON = '{"$schema": "http://json-schema.org/draft-07/schema#", "title": "Invoice", "type": "object", "properties": {"id": {"type": "integer"}}}'
invoice = SerializationContext("invoices", MessageField.VALUE)
written = JSONSerializer(JSON, schemas("bob"))({"id": 1}, invoice)
assert JSONDeserializer(None, schema_registry_client=schemas("bob"))(written, invoice) == {"id": 1}

try:
    AvroSerializer(schemas("carl"), SCHEMA)({"id": 3}, value)
except SchemaRegistryError as e:
    assert e.error_code == 40301, e
else:
    raise AssertionError("carl may not write to the topic, and registers a schema")
