"""Replaces the Docker SDK's calls that pull, build and run images."""

from __future__ import annotations

import tarfile
from unittest.mock import Mock

import docker

from pytest_rmqha.backends.containers.docker import engine_check
from pytest_rmqha.backends.containers.images.pulling import Puller

NO_HOST = 'Get "https://registry-1.docker.io/v2/": dial tcp: lookup registry-1.docker.io: no such host'


class FakeImageEngine:
    """An engine that has no images at first. Every pull and build succeeds, unless a test says otherwise."""

    def __init__(self, monkeypatch):
        self.images = {}  # the Dockerfile of each tag that was built
        self.broken_suite = None  # builds from its packages fail
        self.pull_errors = {}
        self.pull_events = []
        self.asked = []
        self.messages = []

        self.client = Mock()
        self.client.images.get = self._get
        self.client.images.remove = lambda tag, force: self.images.pop(tag)
        self.client.api.build = self._build
        monkeypatch.setattr(engine_check, "client", lambda _timeout: self.client)
        monkeypatch.setattr(docker.APIClient, "version", Mock(return_value={"ApiVersion": "1.41"}))
        monkeypatch.setattr(docker.APIClient, "inspect_image", Mock())
        monkeypatch.setattr(docker.APIClient, "pull", self._pull)
        monkeypatch.setattr(docker.auth, "load_config", lambda *_, **__: docker.auth.AuthConfig({}))

    def make_puller(self, registry=None, errors=None):
        """Return a puller. ``errors`` maps the names that cannot be pulled to the registry's answer."""
        self.pull_errors = errors or {}
        return Puller(registry, self.messages.append, failed_registries={})

    def set_output(self, code, text):
        """Set the exit code and the output of every container."""
        container = self.client.containers.create.return_value
        container.wait.return_value = {"StatusCode": code}
        container.logs.return_value = text.encode()

    def _get(self, tag):
        if tag not in self.images:
            raise docker.errors.NotFound(tag)

    def _pull(self, name, **_):
        self.asked.append(name)
        if name in self.pull_errors:
            raise docker.errors.APIError(name, explanation=self.pull_errors[name])
        return self.pull_events

    def _build(self, *, fileobj, tag, buildargs, **_):
        if self.broken_suite and self.broken_suite in buildargs.get("BASE", ""):
            return [{"error": "no Release file"}]
        with tarfile.open(fileobj=fileobj) as context:
            self.images[tag] = context.extractfile("Dockerfile").read()
        return []
