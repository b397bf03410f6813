"""Explains why a folder cannot be tested as it is: it holds templates, Kubernetes resources, or no broker."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.config.deployment import kubernetes
from pytest_rmqha.config.deployment.listing import read_head
from pytest_rmqha.config.deployment.servers.layout import Layout
from pytest_rmqha.errors import UserInputError

_ENDING = r"\.(?:j2|jinja2?|erb|epp|te?mpl|tpl|template)"
_TEMPLATE = re.compile(rf"\b(rabbitmq-env|rabbitmq|haproxy|keepalived)(?!admin)[^/]*\.(?:cfg|conf|config){_ENDING}$")
_ANY_TEMPLATE = re.compile(rf"(?:rabbit|haproxy|keepalived).*{_ENDING}$")
_PLACEHOLDER = re.compile(
    r"^[^#%!\n]*?(?:\{\{-?\s*[A-Za-z_.][\w.]*\s*(?:\}\}|[|\[(])|\{%-?\s*(?:if|for|set)\b|<%)", re.MULTILINE
)
_KUBERNETES = re.compile(
    r"^kind:\s*[\"']?(?:RabbitmqCluster|StatefulSet|Deployment|HelmRelease|Kustomization)\b", re.MULTILINE
)
_CLUSTER_FILE = re.compile(
    r"(?i)[^.]*|.*\.(?:ya?ml|conf|config|env|(?:ba)?sh|ps1|bat|cmd|tf|pp|rb|sls|md|adoc|rst|j2|erb|tpl)"
)
_CLUSTER = re.compile(
    r"^[^#%\n]*?(?:join_cluster|classic_config\.nodes\.\w+\s*=|peer_discovery_backend\s*=|cluster_nodes\W+\w+@|CLUSTER_WITH"
    r"|--scale[ =]\S*(?:rabbit|mq)|kind:\s*RabbitmqCluster)",
    re.MULTILINE,
)
_FETCH = (
    "rsync -aLR --mkpath --ignore-missing-args HOST:/etc/{rabbitmq,haproxy,keepalived,hosts,hostname} rendered/HOST/"
)


def reject_templates(layout: Layout) -> None:
    """Raise UserInputError if a program has only templates, which would leave it with its defaults."""
    folder, places = layout.listing.folder, (layout.shared, *layout.hosts.values())
    main = [(kind, path) for place in places for kind, path in place.main.items()]
    rendered = {kind.partition(".")[0] for kind, _ in main}
    found = [name for name in layout.list_loose_files() if (m := _TEMPLATE.search(name)) and m[1] not in rendered]
    found += [str(path.relative_to(folder)) for _, path in main if _PLACEHOLDER.search(read_head(path))]
    if found:
        is_chart = any(name.endswith("Chart.yaml") for name in layout.listing.files)
        raise (_explain_kubernetes(folder, layout.list_loose_files()) if is_chart else None) or _explain_templates(
            folder, found
        )


def _explain_templates(folder: Path, names: Sequence[str]) -> UserInputError:
    remedy = f"render them into a folder per host, and name that folder. Copy the results from each server ({_FETCH})"
    jinja_names = [name for name in names if name.endswith(".j2")]
    if jinja := min(jinja_names, key=_rank_template, default=None):
        target = f"rendered/{{{{ inventory_hostname }}}}/{jinja.rpartition('/')[2].removesuffix('.j2')}"
        command = f"ansible GROUP -i INVENTORY -c local -m template -a 'src={jinja} dest=\"{target}\"'"
        remedy += f", or create the folders and render each template ({command})"
        remedy += ". That command reads no defaults of a role; pass those that the inventory does not set with -e"
    remedy += (
        ". Leave out the files of proxies that do not serve the brokers, and state the RabbitMQ version as "
        "'version: SERIES' in rendered/rmqha.yaml"
    )
    got = f"templates ({format_list(names)})"
    return UserInputError(f"deployment {folder}", got, "rendered files", remedy)


def _rank_template(name: str) -> int:
    """Rank the broker's settings first, then its other files. A proxy's template may belong to another tier."""
    file_name = name.rpartition("/")[2]
    if file_name.startswith("rabbitmq.conf"):
        return 0
    return 1 if "rabbit" in name else 2


def explain_missing_brokers(layout: Layout) -> UserInputError:
    """Return the error for a folder in which no broker was found."""
    folder, files = layout.listing.folder, layout.list_loose_files()
    what = f"deployment {folder}"
    if error := _explain_kubernetes(folder, files):
        return error
    if templates := [name for name in files if _ANY_TEMPLATE.search(name)]:
        return _explain_templates(folder, templates)
    if kinds := sorted({kind for place in (layout.shared, *layout.hosts.values()) for kind in place.main}):
        expected = "a sub-folder per broker, nodes for peer discovery, or a proxy with servers on the AMQP port"
        remedy = "name the brokers in rmqha.yaml, as in roles: {mq1: broker, mq2: broker, mq3: broker}"
        return UserInputError(what, f"{', '.join(kinds)}, but no file that names a broker", expected, remedy)
    if error := explain_cluster(folder, files):
        return error
    names = sorted({name.partition("/")[0] for name in layout.listing.files})
    got = f"nothing recognisable ({format_list(names, 5)})" if names else "an empty folder"
    expected = (
        "a Compose file with RabbitMQ, or files from servers such as rabbitmq.conf, haproxy.cfg and keepalived.conf"
    )
    return UserInputError(
        what, got, expected, f"name the folder that holds them, or copy them from each server ({_FETCH})"
    )


def explain_cluster(folder: Path, files: Mapping[str, Path]) -> UserInputError | None:
    """Return the error for files that describe a cluster in a form that no importer reads, if there are any."""
    names = [
        name for name, path in files.items() if _CLUSTER_FILE.fullmatch(path.name) and _CLUSTER.search(read_head(path))
    ]
    if error := _explain_kubernetes(folder, files):
        return error
    if templates := [name for name in names if re.search(f"{_ENDING}$", name)]:
        return _explain_templates(folder, templates)
    got = f"scripts, settings or instructions that form a cluster ({format_list(names)})"
    expected = "a Compose service or a folder of files for each broker, because scripts and playbooks are not run"
    remedy = (
        f"define one Compose service per broker, or copy the files from each server ({_FETCH}) and name that folder"
    )
    return UserInputError(f"deployment {folder}", got, expected, remedy) if names else None


def _explain_kubernetes(folder: Path, files: Mapping[str, Path]) -> UserInputError | None:
    heads = ((n, read_head(path)) for n, path in files.items() if n.endswith((".yaml", ".yml")))
    found = [
        n for n, head in heads if n.endswith("Chart.yaml") or (_KUBERNETES.search(head) and "rabbit" in head.lower())
    ]
    if not found:
        return None
    expected = "files from servers or a Compose project, because Kubernetes is not tested"
    remedy = kubernetes.format_advice([read_head(files[name]) for name in found])
    got = f"Kubernetes resources ({format_list(found)})"
    return UserInputError(f"deployment {folder}", got, expected, remedy)
