"""The expected behaviour of each RabbitMQ release series, with reasons and sources. It never excuses a lost message."""

from pytest_rmqha.model.expectations.partitions import PartitionOutcome, expect_partial_partition, expect_partition
from pytest_rmqha.model.expectations.queues import QueueOutcome, expect_promotion
from pytest_rmqha.model.expectations.series import Expectation, Fact, Line, Series

__all__ = [
    "Expectation",
    "Fact",
    "Line",
    "PartitionOutcome",
    "QueueOutcome",
    "Series",
    "expect_partial_partition",
    "expect_partition",
    "expect_promotion",
]
