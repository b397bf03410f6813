"""Records confirms and deliveries in the ledger of a fake stack, as a workload would."""

from __future__ import annotations


def publish(stage, *, lost=0, stream="s", queue="q", holds=lambda _: False, collect=True, workload=None, **options):
    workload = workload or stage.workload(queue, holds=holds)
    workload.prepare()
    workload.publish(queue, stream=stream, limit=20, **options)
    ledger = stage.stack.wire.ledger.streams[stream]
    for number in range(20):
        ledger.confirm(ledger.attempt())
        if number >= lost:
            ledger.deliver(number, False)
    if collect:
        workload.collect()
    return workload
