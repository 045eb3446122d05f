"""Reads a list of values, then one pair of JSON Schemas on each line.

For an accepted pair it prints a value that only the first schema accepts. Otherwise it prints "-".
"""
import json
import sys

from jsonschema.validators import validator_for


def validator(text):
    # jsonschema 4.26.0 raises a TypeError for "items": false beside additionalItems.
    schema = json.loads(text.replace('"items":false', '"items":{"not":{}}') if "additionalItems" in text else text)
    return validator_for(schema)(schema)


values = json.loads(sys.stdin.readline())
for line in sys.stdin:
    pair, found = json.loads(line), "-"
    if pair["IsAccepted"]:
        writer, reader = validator(pair["Before"]), validator(pair["After"])
        found = next((json.dumps(v) for v in values if writer.is_valid(v) and not reader.is_valid(v)), "-")
    print(found)
