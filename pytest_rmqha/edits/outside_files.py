"""Advises on a Compose project that mounts files from outside its folder. ``rmqha fix`` copies only one folder."""

from __future__ import annotations

import json
import os
import shlex
from pathlib import Path

from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.importers.overrides import FILE_NAME


def advise_enclosing_folder(deployment: Deployment) -> str:
    """Return how to name a folder that has the mounted files too, or an empty string if there is no need or no way."""
    folder = deployment.folder
    paths = {folder}
    for service in deployment.services.values():
        # A file under another top-level folder, such as /etc/ssl, is mounted by its absolute path.
        paths.update(file.origin for file in service.files if file.origin.parts[:2] == folder.parts[:2])
    enclosing = Path(os.path.commonpath(paths))
    if enclosing == folder or not deployment.project_files:
        return ""

    projects = [os.path.relpath(path, enclosing) for path in deployment.project_files]
    setting = f"'compose: {json.dumps(projects, ensure_ascii=False)}'"
    if (folder / FILE_NAME).exists():
        setting += f" and the other settings of {os.path.relpath(folder / FILE_NAME)}"
    command = shlex.join(["rmqha", "fix", os.path.relpath(enclosing)])
    return f"put {setting} into {os.path.relpath(enclosing / FILE_NAME)}, and run '{command}'"
