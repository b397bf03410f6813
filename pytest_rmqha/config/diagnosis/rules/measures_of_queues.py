"""What governs how many copies of its messages a queue has, and how long it keeps them: the part of ``measures`` about queues. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.config.diagnosis.rule import Rule
from pytest_rmqha.config.diagnosis.rules import harm

SYNCHRONISES = r'.*"ha-sync-mode":\s*"automatic"'
_MIRRORS, _STRATEGIES = "has_mirrors", "has_partition_strategies"

OF_QUEUES: Mapping[str, tuple[Rule, ...]] = {
    "loss": (
        Rule(
            "definitions.json",
            r'.*"ha-promote-on-(failure|shutdown)":\s*"always"',
            "a mirror that lacks messages may lead",
            needs=_MIRRORS,
        ),
        Rule(
            "rabbitmq.conf",
            r"\s*cluster_partition_handling\s*=\s*(ignore|autoheal)",
            "one side's messages are dropped",
            needs=_STRATEGIES,
        ),
        Rule("rabbitmq-env.conf", r".*\bforce_(boot|load)\b", "boots without its peers: what they had later is lost"),
        Rule(
            "definitions.json",
            r'.*"ha-(mode|params)"',
            "decides how many copies there are",
            harms=harm.keeps_one_copy,
            needs=_MIRRORS,
        ),
    ),
    "replicas": (
        *(
            Rule(
                file,
                r'.*"x-quorum-initial-group-size"',
                "decides how many members a quorum queue gets",
                harms=harm.has_few_members,
            )
            for file in ("topology.json", "definitions.json")
        ),
        Rule(
            "definitions.json",
            r'.*"x-queue-type"',
            "declared while its broker is alone, unless cluster_formation.target_cluster_size_hint is the number of brokers",
            harms=harm.is_declared_alone,
        ),
        *(
            Rule("definitions.json", shows, "decides who has a mirror", harms=harms, needs=_MIRRORS)
            for shows, harms in (
                (r'.*"ha-(mode|params)"', harm.keeps_one_copy),
                (r'.*"(pattern|apply-to)"', harm.leaves_out_a_queue),
            )
        ),
    ),
    "policy": (
        Rule("definitions.json", "", "without a policy a classic queue has one copy", r'.*"ha-mode"', needs=_MIRRORS),
        Rule(
            "definitions.json",
            r'.*"vhost"',
            "a policy holds in its own vhost alone, and the queue is in another",
            entries=("policies", harm.is_in_another_vhost),
            needs=_MIRRORS,
        ),
        Rule(
            "definitions.json",
            r'.*"(pattern|apply-to)"',
            "decides whose mirrors a policy makes",
            harms=harm.leaves_out_a_queue,
            needs=_MIRRORS,
        ),
    ),
    "dropped": (
        *(
            Rule(
                file,
                r'.*"(x-)?(message-ttl|expires|max-length(-bytes)?)"',
                "drops what a consumer has not fetched",
                harms=harm.drops_early,
            )
            for file in ("definitions.json", "topology.json")
        ),
    ),
    "declared things": tuple(
        Rule(file, r'.*"durable"\s*:\s*false', "gone when its broker stops")
        for file in ("definitions.json", "topology.json")
    ),
    "synchronisation": (
        Rule("definitions.json", r'.*"ha-sync-mode":\s*"manual"', "mirrors catch up by hand only", needs=_MIRRORS),
        Rule("definitions.json", "", "mirrors catch up by hand only", SYNCHRONISES, needs=_MIRRORS),
    ),
}
