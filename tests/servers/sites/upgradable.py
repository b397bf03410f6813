"""The standard site on RabbitMQ 3.13, with later builds ready to be installed. Its image needs micromamba."""

import hashlib
import shutil
import subprocess
import tempfile
from pathlib import Path

from pytest_rmqha.backends.containers.images.store import check_programs
from pytest_rmqha.settings.image_spec import image_specs
from tests.servers.sites.standard import Site

IMAGE_FOLDER = Path(__file__).parents[1] / "image"
DOCKERFILE = IMAGE_FOLDER / "builds.Dockerfile"
INSTALLER = IMAGE_FOLDER / "install-build"
DEBIAN = next(spec for spec in image_specs("4.3", {}) if spec.role == "broker")


def list_builds():
    """Return the versions of RabbitMQ and Erlang for each series."""
    debians_version = check_programs([DEBIAN])["broker"].split()[0]
    return {"3.13": ("3.13.7", "26.2.5"), "4.2": ("4.2.5", "27.3.4"), "4.3": (debians_version, "29.0.1")}


def fetch_build(folder, rabbitmq, erlang):
    name = f"{rabbitmq}-{erlang}"
    packages = [f"erlang=={erlang}"]
    if not rabbitmq.startswith("4.3."):
        packages.append(f"rabbitmq-server=={rabbitmq}")
    place = ["-p", folder / name, "--relocate-prefix", f"/opt/builds/{name}"]
    command = ["micromamba", "create", "-y", "-q", *place, "-c", "conda-forge", "--override-channels", *packages]
    subprocess.run(command, check=True, timeout=600)
    return name


class UpgradableSite(Site):
    name = "upgradable"

    def extend_image(self, engine, image):
        builds = list_builds()
        inputs = repr((image, builds, DOCKERFILE.read_text(), INSTALLER.read_text()))
        tag = f"rmqha/imitation-of-server:{hashlib.sha256(inputs.encode()).hexdigest()[:12]}"
        if engine.client.images.list(tag):
            return tag

        with tempfile.TemporaryDirectory() as context:
            names = [fetch_build(Path(context), *versions) for versions in builds.values()]
            shutil.copy(INSTALLER, context)
            arguments = {"BASE": image, "DEBIAN": DEBIAN.tag, "OLDEST": names[0], "NEWEST": names[-1]}
            engine.client.images.build(
                path=context, dockerfile=str(DOCKERFILE), tag=tag, buildargs=arguments, rm=True, timeout=900
            )
        return tag
