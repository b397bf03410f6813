"""Writes a configuration folder whose limits on clients a test chooses."""

from __future__ import annotations

from tests.support.inputs.small_deployments import ROOT, write_files

REFERENCE_HAPROXY = ROOT / "compose/lines/4.3/haproxy.cfg"


def write_limited_folder(folder, maxconn):
    """Write the reference's haproxy.cfg with this limit in its defaults. Return the folder and the limit's line."""
    lines = REFERENCE_HAPROXY.read_text().splitlines()
    index = lines.index("defaults") + 1
    lines.insert(index, f"    maxconn {maxconn}")
    write_files(folder / "config", {"haproxy.cfg": "\n".join(lines) + "\n"})
    return folder / "config", index + 1


def write_agreement(folder, connections):
    """Write an agreement with this many connections, and return the option that selects it."""
    write_files(folder, {"agreement.yaml": f"load:\n  connections: {connections}\n"})
    return f"--rmq-agreement={folder / 'agreement.yaml'}"
