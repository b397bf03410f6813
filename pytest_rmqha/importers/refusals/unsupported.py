"""Explains why a folder cannot be tested as it is: no importer finds its brokers."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from pytest_rmqha.base.text.advice import (
    Command,
    Untestable,
    advise,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.common.listing import Listing, read_head
from pytest_rmqha.importers.compose.candidate import Candidate
from pytest_rmqha.importers.compose.roles import advise_broker_roles, list_possible_brokers
from pytest_rmqha.importers.compose.selection.search import list_unrecognised_services
from pytest_rmqha.importers.kubernetes.pod.workload import OPERATOR_KIND
from pytest_rmqha.importers.kubernetes.resources.resources import RENDERED_FOLDER
from pytest_rmqha.importers.kubernetes.search import RECOGNISED_WORKLOADS, explain_other_cluster, may_hide_brokers
from pytest_rmqha.importers.overrides import ANY_SERVICE, StatedRole, draft_roles
from pytest_rmqha.importers.refusals.ansible import explain_ansible, find_ansible_files
from pytest_rmqha.importers.refusals.collecting import advise_collecting
from pytest_rmqha.importers.refusals.docker_run import explain_docker_scripts, find_docker_scripts
from pytest_rmqha.importers.refusals.templates import explain_templates, is_template
from pytest_rmqha.importers.servers.folder.layout import Layout
from pytest_rmqha.importers.servers.folder.main_files import BROKER_KINDS
from pytest_rmqha.model.findings.notes import format_list

MAX_NAMES_SHOWN = 5
EXPORT_CLUSTER = f"""\
mkdir -p {RENDERED_FOLDER}
kubectl get rabbitmqclusters --all-namespaces --output yaml > {RENDERED_FOLDER}/resources.yaml
rmqha verify {RENDERED_FOLDER}"""
ADVISED_BROKERS = ("mq1", "mq2", "mq3")
"""The names for brokers that have settings, but that no file names."""

_SEARCHED_FILE_NAME = re.compile(
    r"(?i)[^.]*|.*\.(?:ya?ml|conf|config|env|(?:ba)?sh|ps1|bat|cmd|tf|pp|rb|sls|md|adoc|rst|j2|erb|(?:tf)?tpl|tmpl)"
)
"""Matches ``Makefile``, ``site.yml`` or ``README.md``: the kinds of file that may describe a cluster."""
_SIGN_OF_CLUSTER = re.compile(
    r"^[^#%\n]*?"  # not in a comment
    r"(?:join_cluster"
    r"|classic_config\.nodes\.\w+\s*=|peer_discovery_backend\s*="  # rabbitmq.conf
    r"|cluster_nodes\W+\w+@"  # {cluster_nodes, {['rabbit@mq1'
    r"|CLUSTER_WITH|RABBITMQ_CLUSTER_NODE_NAME"  # variables of third-party images
    r"|--scale[ =]\S*(?:rabbit|mq))",  # docker compose up --scale rabbit=3
    re.MULTILINE,
)


def explain_missing_brokers(layout: Layout) -> UserInputError:
    """Return the error for a folder in which no broker was found, with the most specific reason that applies."""
    folder = layout.listing.folder
    files = layout.list_loose_files()
    if error := _explain_setup(folder, files):
        return error
    if layout.kinds:
        return _explain_unnamed_brokers(layout)
    return explain_cluster(folder, files) or _explain_unrelated_files(layout.listing)


def _explain_setup(folder: Path, files: Mapping[str, Path]) -> UserInputError | None:
    """Return the error for the playbooks or the ``docker run`` lines that set up the brokers, if there are any."""
    if ansible_files := find_ansible_files(files):
        names = format_list(ansible_files, MAX_NAMES_SHOWN)
        return explain_ansible(folder, f"files that Ansible puts on the servers ({names})")
    scripts = find_docker_scripts(files)
    if scripts and any(_describes_cluster(path) for path in files.values()):  # otherwise they may be separate brokers
        return explain_docker_scripts(folder, scripts)
    return None


def has_broker_files(layout: Layout) -> bool:
    return not BROKER_KINDS.isdisjoint(layout.kinds)


def _explain_unnamed_brokers(layout: Layout) -> UserInputError:
    draft = draft_roles(ADVISED_BROKERS, StatedRole.BROKER)
    naming = advise(draft, when="with one name for each of your brokers")
    collecting = advise_collecting(when="to copy all files from the servers")
    # Names alone would give brokers with default settings, which nothing in the folder suggests.
    alternatives = [naming, collecting] if has_broker_files(layout) else [collecting, naming]
    got = f"{', '.join(sorted(layout.kinds))}, but no file that names a broker"
    expected = "a sub-folder per broker, nodes for peer discovery, or a proxy with servers on the AMQP port"
    return UserInputError(f"deployment {layout.listing.folder}", got, expected, alternatives)


def _explain_unknown_images(folder: Path, file: Path, services: Sequence[Candidate]) -> UserInputError:
    possible_brokers = list_possible_brokers(services)
    images = format_list(list(dict.fromkeys(service.image for service in possible_brokers)))
    got = f"{file.relative_to(folder)}, in which no image is known to be RabbitMQ ({images})"
    alternatives = [advise_broker_roles(services), advise_collecting(when="if the brokers run on servers")]
    return UserInputError(f"deployment {folder}", got, "a service that runs RabbitMQ", alternatives)


def _explain_unrelated_files(listing: Listing) -> UserInputError:
    services_by_file = list_unrecognised_services(listing.folder)
    for file, services in services_by_file.items():
        if list_possible_brokers(services):
            return _explain_unknown_images(listing.folder, file, services)

    top_level = sorted({name.partition("/")[0] for name in listing.files})
    got = f"nothing recognisable ({format_list(top_level, MAX_NAMES_SHOWN)})" if top_level else "an empty folder"
    expected = (
        "a Compose file or Kubernetes resources with RabbitMQ, "
        "or files from servers such as rabbitmq.conf, haproxy.cfg and keepalived.conf"
    )
    alternatives = [advise_collecting(when="if the brokers run on servers")]
    if not any(_mentions_rabbitmq(name, path) for name, path in listing.files.items()):
        alternatives.insert(0, advise(Untestable("none of its files describes the brokers")))
    elif error := _explain_terraform(listing.folder, listing.files):
        return error
    note = "If another folder holds their files, name that folder"
    if may_hide_brokers(listing.folder):
        note += f". In Kubernetes resources, the brokers must be {RECOGNISED_WORKLOADS}"
    if services_by_file:
        names = format_list([file.relative_to(listing.folder) for file in services_by_file])
        note += f". If a service of {names} is a broker, {draft_roles([ANY_SERVICE], StatedRole.BROKER)}"
    return UserInputError(f"deployment {listing.folder}", got, expected, alternatives, note=note)


def _explain_terraform(folder: Path, files: Mapping[str, Path]) -> UserInputError | None:
    names = [name for name in files if name.endswith(".tf")]
    if not names:
        return None
    got = f"a Terraform configuration ({format_list(names, MAX_NAMES_SHOWN)})"
    if any(OPERATOR_KIND in read_head(files[name]) for name in names):
        expected = f"the {OPERATOR_KIND} as it is applied"
        advice = advise(Command(EXPORT_CLUSTER), when="to read it from your Kubernetes cluster")
        return UserInputError(f"deployment {folder}", got, expected, [advice])

    expected = "the brokers' files, which exist only where Terraform has installed them"
    advice = advise_collecting(when="to copy them from servers")
    note = "If the brokers run in containers there, copy their Compose file instead. A managed service cannot be tested"
    return UserInputError(f"deployment {folder}", got, expected, [advice], note=note)


def _mentions_rabbitmq(name: str, path: Path) -> bool:
    """Return whether the file may belong to a playbook or a script that installs the brokers."""
    if "rabbit" in name.lower():
        return True
    return bool(_SEARCHED_FILE_NAME.fullmatch(path.name)) and "rabbit" in read_head(path).lower()


def explain_cluster(folder: Path, files: Mapping[str, Path]) -> UserInputError | None:
    """Return the error for files that describe a cluster in a form that no importer reads, if there are any."""
    if error := explain_other_cluster(folder) or _explain_setup(folder, files):
        return error
    names = [name for name, path in files.items() if _describes_cluster(path)]
    if not names:
        return None
    if error := _explain_terraform(folder, files):
        return error
    templates = [name for name in names if is_template(name)]
    if templates:
        return explain_templates(folder, templates, files)

    got = f"scripts, settings or instructions that form a cluster ({format_list(names)})"
    expected = "a Compose service or a folder of files for each broker, because scripts and playbooks are not run"
    collecting = advise_collecting(when="to copy the resulting files from the servers")
    note = "If the brokers run in containers, define one Compose service for each"
    return UserInputError(f"deployment {folder}", got, expected, [collecting], note=note)


def _describes_cluster(path: Path) -> bool:
    return bool(_SEARCHED_FILE_NAME.fullmatch(path.name) and _SIGN_OF_CLUSTER.search(read_head(path)))
