"""Explains why a folder cannot be tested as it is: it holds templates or no broker."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from pytest_rmqha.deployment.kubernetes.search import explain_other_cluster
from pytest_rmqha.deployment.listing import Listing, read_head
from pytest_rmqha.deployment.servers.layout import Layout
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.notes import format_list

MAX_NAMES_SHOWN = 5
_FETCH_COMMAND = (
    "rsync -aLR --mkpath --ignore-missing-args HOST:/etc/{rabbitmq,haproxy,keepalived,hosts,hostname} rendered/HOST/"
)
"""The command that the errors suggest for copying a server's files, with their paths and with links resolved."""

_TEMPLATE_SUFFIX = re.compile(r"\.(?:j2|jinja2?|erb|epp|te?mpl|tpl|template)$")
"""Matches ``.j2`` and the other suffixes that configuration management tools give to templates."""
_MAIN_FILE_TEMPLATE = re.compile(
    r"\b(?P<stem>rabbitmq-env|rabbitmq|haproxy|keepalived)(?!admin)[^/]*\.(?:cfg|conf|config)"
    + _TEMPLATE_SUFFIX.pattern
)
"""Matches ``haproxy.cfg.j2``, a template that must have a rendered counterpart."""
_RELATED_TEMPLATE = re.compile(r"(?:rabbit|haproxy|keepalived).*" + _TEMPLATE_SUFFIX.pattern)
"""Matches ``roles/rabbit/templates/env.j2``, which may explain why the folder has no broker."""
_PLACEHOLDER = re.compile(
    r"^[^#%!\n]*?"  # not in a comment
    r"(?:\{\{-?\s*[A-Za-z_.][\w.]*\s*(?:\}\}|[|\[(])"  # {{ name }} or {{ name | filter
    r"|\{%-?\s*(?:if|for|set)\b"  # {% for
    r"|<%)",  # ERB
    re.MULTILINE,
)
"""Recognises a template that has the name of a rendered file."""
_SEARCHED_FILE_NAME = re.compile(
    r"(?i)[^.]*|.*\.(?:ya?ml|conf|config|env|(?:ba)?sh|ps1|bat|cmd|tf|pp|rb|sls|md|adoc|rst|j2|erb|tpl)"
)
"""Matches ``Makefile``, ``site.yml`` or ``README.md``: the kinds of file that may describe a cluster."""
_SIGN_OF_CLUSTER = re.compile(
    r"^[^#%\n]*?"  # not in a comment
    r"(?:join_cluster"
    r"|classic_config\.nodes\.\w+\s*=|peer_discovery_backend\s*="  # rabbitmq.conf
    r"|cluster_nodes\W+\w+@"  # {cluster_nodes, {['rabbit@mq1'
    r"|CLUSTER_WITH"  # a variable of third-party images
    r"|--scale[ =]\S*(?:rabbit|mq))",  # docker compose up --scale rabbit=3
    re.MULTILINE,
)


def reject_templates(layout: Layout) -> None:
    """Raise UserInputError if a program has only templates, which would leave it with its defaults."""
    templates = _find_unrendered_templates(layout)
    if not templates:
        return
    raise _explain_templates(layout.listing.folder, templates)


def _find_unrendered_templates(layout: Layout) -> list[str]:
    """Return the templates without a rendered counterpart, and the main files that still contain placeholders."""
    templates = []
    rendered_stems = {kind.partition(".")[0] for kind in layout.kinds}
    for name in layout.list_loose_files():
        match = _MAIN_FILE_TEMPLATE.search(name)
        if match and match["stem"] not in rendered_stems:
            templates.append(name)

    for group in layout.groups:
        for path in group.main.values():
            if _PLACEHOLDER.search(read_head(path)):
                templates.append(str(path.relative_to(layout.listing.folder)))
    return templates


def _explain_templates(folder: Path, names: Sequence[str]) -> UserInputError:
    remedy = "render them into a folder per host, and name that folder"
    remedy += f". Copy the results from each server ({_FETCH_COMMAND})"
    jinja_templates = [name for name in names if name.endswith(".j2")]
    if jinja_templates:
        command = _format_render_command(min(jinja_templates, key=_rank_template))
        remedy += f", or create the folders and render each template ({command})"
        remedy += ". That command reads no defaults of a role; pass those that the inventory does not set with -e"
    remedy += (
        ". Leave out the files of proxies that do not serve the brokers, and state the RabbitMQ version as "
        "'version: SERIES' in rendered/rmqha.yaml"
    )
    return UserInputError(f"deployment {folder}", f"templates ({format_list(names)})", "rendered files", remedy)


def _format_render_command(template: str) -> str:
    """Return the Ansible command that renders a template locally, once for each host."""
    file_name = posixpath.basename(template).removesuffix(".j2")
    target = "rendered/{{ inventory_hostname }}/" + file_name
    return f"ansible GROUP -i INVENTORY -c local -m template -a 'src={template} dest=\"{target}\"'"


def _rank_template(name: str) -> int:
    """Rank the broker's settings first, then its other files. A proxy's template may belong to another tier."""
    if posixpath.basename(name).startswith("rabbitmq.conf"):
        return 0
    return 1 if "rabbit" in name else 2


def explain_missing_brokers(layout: Layout) -> UserInputError:
    """Return the error for a folder in which no broker was found, with the most specific reason that applies."""
    folder = layout.listing.folder
    files = layout.list_loose_files()
    templates = [name for name in files if _RELATED_TEMPLATE.search(name)]
    if templates:
        return _explain_templates(folder, templates)

    if layout.kinds:
        kinds = ", ".join(sorted(layout.kinds))
        expected = "a sub-folder per broker, nodes for peer discovery, or a proxy with servers on the AMQP port"
        remedy = "name the brokers in rmqha.yaml, as in roles: {mq1: broker, mq2: broker, mq3: broker}"
        got = f"{kinds}, but no file that names a broker"
        return UserInputError(f"deployment {folder}", got, expected, remedy, overridable=True)

    if error := explain_cluster(folder, files):
        return error
    return _explain_unrelated_files(layout.listing)


def _explain_unrelated_files(listing: Listing) -> UserInputError:
    top_level = sorted({name.partition("/")[0] for name in listing.files})
    got = f"nothing recognisable ({format_list(top_level, MAX_NAMES_SHOWN)})" if top_level else "an empty folder"
    expected = (
        "a Compose file or Kubernetes resources with RabbitMQ, "
        "or files from servers such as rabbitmq.conf, haproxy.cfg and keepalived.conf"
    )
    remedy = f"name the folder that holds them, or copy them from each server ({_FETCH_COMMAND})"
    return UserInputError(f"deployment {listing.folder}", got, expected, remedy)


def explain_cluster(folder: Path, files: Mapping[str, Path]) -> UserInputError | None:
    """Return the error for files that describe a cluster in a form that no importer reads, if there are any."""
    if error := explain_other_cluster(folder):
        return error
    names = [name for name, path in files.items() if _describes_cluster(path)]
    if not names:
        return None
    templates = [name for name in names if _TEMPLATE_SUFFIX.search(name)]
    if templates:
        return _explain_templates(folder, templates)

    got = f"scripts, settings or instructions that form a cluster ({format_list(names)})"
    expected = "a Compose service or a folder of files for each broker, because scripts and playbooks are not run"
    remedy = (
        f"define one Compose service per broker, or copy the files from each server ({_FETCH_COMMAND}) "
        "and name that folder"
    )
    return UserInputError(f"deployment {folder}", got, expected, remedy)


def _describes_cluster(path: Path) -> bool:
    return bool(_SEARCHED_FILE_NAME.fullmatch(path.name) and _SIGN_OF_CLUSTER.search(read_head(path)))
