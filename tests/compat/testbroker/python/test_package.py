"""What the wheel does beside rules and events."""

import json
import urllib.request

import pytest

from barnabas_test_broker import Broker, BrokerError


@pytest.mark.parametrize("turn", [1, 2])
def test_each_test_finds_the_broker_empty(kafka_broker, turn):
    assert kafka_broker.requests() == []
    kafka_broker.create_topic("orders")  # fails if it exists


def test_rejection_has_the_message_of_the_broker(kafka_broker):
    with pytest.raises(BrokerError, match="NO_SUCH_ERROR"):
        kafka_broker.add_rule(api="Produce", error="NO_SUCH_ERROR")
    with pytest.raises(TimeoutError, match="does not hold"):
        kafka_broker.wait(topic="orders", records=1, timeout_ms=1)


def test_broker_that_does_not_start_says_why():
    with pytest.raises(BrokerError, match="no.such.key"):
        Broker({"no.such.key": 1})


def test_broker_ends_with_its_block():
    with Broker({"auto.create.topics.enable": False}) as broker:
        assert broker.listeners == {"PLAINTEXT": broker.bootstrap}
    with pytest.raises(ConnectionError):
        broker.requests()


@pytest.mark.kafka_broker({"barnabas.http.listeners": "HTTP://127.0.0.1:0"})
def test_listeners_have_the_schema_registry(kafka_broker):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open("http://" + kafka_broker.listeners["HTTP"] + "/subjects") as response:
        assert json.load(response) == []


def test_rule_names_only_what_its_request_has(kafka_broker):
    assert kafka_broker.add_rule(api="JoinGroup", group="billing", cut=True).applied() == 0
    with pytest.raises(BrokerError, match="JoinGroup has no field for a topic"):
        kafka_broker.add_rule(api="JoinGroup", topic="orders", cut=True)
