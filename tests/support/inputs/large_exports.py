"""Writes a cluster with many queues."""

from tests.support.upgrades import define_policy, define_queue, write_cluster


def write_export(parent, count):
    """Write a cluster in which every other queue has one copy."""
    folder = parent / f"queues-{count}"
    folder.mkdir()
    arguments = [{}, {"x-queue-type": "quorum"}]
    queues = [define_queue(f"q{number}", arguments=arguments[number % 2]) for number in range(count)]
    write_cluster(folder, queues=queues, policies=[define_policy({"max-length": 100_000})])
    return str(folder)
