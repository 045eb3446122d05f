"""The fixture kafka_broker. pytest finds this module by the package's entry point."""

import contextlib

import pytest

from .broker import Broker

_BROKER = pytest.StashKey[Broker]()


def pytest_configure(config):
    config.addinivalue_line("markers", "kafka_broker(settings=None, release=None, brokers=1): how the fixture kafka_broker is started")


@pytest.fixture(scope="session")
def _running_kafka_brokers():
    """The brokers of this session, by the arguments of their marker."""
    brokers = {}
    yield brokers
    for broker in brokers.values():
        broker.close()


@pytest.fixture
def kafka_broker(request, _running_kafka_brokers):
    """An empty broker. Tests with equal kafka_broker markers share a process, which is reset after each of them."""
    marker = request.node.get_closest_marker("kafka_broker")
    args, kwargs = (marker.args, marker.kwargs) if marker else ((), {})
    key = repr((args, sorted(kwargs.items())))
    broker = _running_kafka_brokers.pop(key, None) or Broker(*args, **kwargs)
    request.node.stash[_BROKER] = broker
    yield broker
    del request.node.stash[_BROKER]
    try:
        broker.reset()
    except BaseException:
        broker.close()  # the next test starts a new one
        raise
    _running_kafka_brokers[key] = broker


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    """Adds the requests of all clients to the report of a test that failed."""
    report = (yield).get_result()
    if report.failed and _BROKER in item.stash:
        with contextlib.suppress(OSError):  # if the broker is gone, the reset reports that
            report.sections.append(("Requests to the broker", "\n".join(map(str, item.stash[_BROKER].requests()))))
