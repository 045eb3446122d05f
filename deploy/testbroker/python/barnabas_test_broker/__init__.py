"""A real Kafka-compatible broker for tests. With pytest, use the fixture kafka_broker. Without it:

    with Broker() as broker:
        broker.add_rule(api="Produce", error="NOT_LEADER_OR_FOLLOWER", count=3)
        send(broker.bootstrap, "one")

docs/guides/testing.md of Barnabas describes rules, events and conditions.
"""

from .broker import Broker, BrokerError, Record, Request, Rule

__all__ = ["Broker", "BrokerError", "Record", "Request", "Rule"]
