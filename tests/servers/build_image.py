"""Builds the image of the standard site ahead of its tests, so that ``make test-all`` can work meanwhile."""

from pytest_rmqha.backends.containers.docker.engine import Engine
from tests.servers.imitation import SITES, build_image

if __name__ == "__main__":
    build_image(Engine("servers-image"), SITES["standard"])
