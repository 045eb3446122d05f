"""The calls of python-schema-registry-client, without a login; see TestOutsideRegistryClients."""
import json
import sys

from schema_registry.client import SchemaRegistryClient, schema
from schema_registry.serializers import AvroMessageSerializer, JsonMessageSerializer

url, AVRO, JSON = sys.argv[1:]
ORDER = {"id": 7, "note": "a"}

for subject, kind, text, serializer in [("py-avro", schema.AvroSchema, AVRO, AvroMessageSerializer), ("py-json", schema.JsonSchema, JSON, JsonMessageSerializer)]:
    first, wider, breaking = kind(text), kind(json.loads(text.replace('"int"', '"long"').replace('"integer"', '"number"'))), kind(text.replace('"string"', '"boolean"'))
    data = serializer(SchemaRegistryClient(url)).encode_record_with_schema(subject, first, ORDER)
    assert serializer(SchemaRegistryClient(url)).decode_message(data) == ORDER

    client = SchemaRegistryClient(url)
    found = client.check_version(subject, first)
    assert (found.version, found.schema_id) == (1, int.from_bytes(data[1:5], "big")), found
    assert client.check_version(subject, wider) is None
    assert client.test_compatibility(subject, wider, verbose=True) == {"is_compatible": True, "messages": []}
    assert client.test_compatibility(subject, breaking, verbose=True)["messages"]
    assert client.update_compatibility("NONE", subject) and client.get_compatibility(subject) == "NONE"
    second = client.register(subject, breaking)
    assert client.get_versions(subject) == [1, 2] and subject in client.get_subjects()
    assert [(v.subject, v.version) for v in client.get_schema_subject_versions(second)] == [(subject, 2)]
    assert client.get_schema(subject).schema_id == second
    assert client.delete_version(subject, 2) == 2 and client.delete_subject(subject) == [1]
    assert client.get_schema(subject) is None and client.get_by_id(1 << 30) is None
print("ok")
