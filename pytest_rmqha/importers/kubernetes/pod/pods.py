"""The advice for brokers whose files exist only in their running pods."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from pytest_rmqha.base.text.advice import Advice, Command, advise, join_words
from pytest_rmqha.importers.common.versions import UNKNOWN_SERIES, choose_testable_series
from pytest_rmqha.importers.compose.images.broker_image import COPIED_FOLDER, read_version
from pytest_rmqha.importers.kubernetes.pod.bitnami import INSTALLATION
from pytest_rmqha.importers.kubernetes.pod.workload import BrokerWorkload, is_private_build


def advise_copying_from_pods(workloads: Sequence[BrokerWorkload], *, when: str) -> Advice:
    """Return how to copy each broker's files into a folder, and to test those as the files of servers."""
    lines = []
    for workload in workloads:
        resource = workload.resource
        options = [f"--namespace={resource.namespace}"] if resource.namespace else []
        if name := workload.container["name"].text:
            options.append(f"--container={name}")
        root = INSTALLATION if workload.is_bitnami else "/"
        for pod in workload.pod_names:
            source = f"deployment/{resource.name}" if resource.kind == "Deployment" else pod
            pack = join_words(["kubectl", "exec", *options, source, "--", "tar", "-chf-", "-C", root, "etc/rabbitmq"])
            folder = shlex.quote(f"{COPIED_FOLDER}/{pod}")
            lines.append(f"mkdir -p {folder} && {pack} | tar -xf- -C {folder}")

    image = workloads[0].image
    version = "" if is_private_build(image) else read_version(image)
    series = choose_testable_series(version) if version else UNKNOWN_SERIES
    if version and not version.startswith(series):
        when += f", on RabbitMQ {series} instead of {version}"
    lines.append(f"rmqha verify {COPIED_FOLDER} --version={series}")
    return advise(Command("\n".join(lines)), when=when)
