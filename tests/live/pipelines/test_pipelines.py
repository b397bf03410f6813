"""The shell steps of both example pipelines work for an ordinary user, beginning on an engine without images.

They install the checkout's last commit with pip. README.md in the folder above says how to prepare the engine.
"""

from __future__ import annotations

import json
import os
import shutil
import tarfile
from urllib.parse import urlsplit

import pytest

from pytest_rmqha.backends.containers.docker import engine_check
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT
from pytest_rmqha.settings.image_spec import TOXIPROXY, official_image
from tests.support.pipelines.github import GitHubRun
from tests.support.pipelines.gitlab import GitLabRun
from tests.support.pipelines.repository import BRANCH, append_line, create_repository
from tests.support.pipelines.runner import ROOT, Runner, git

pytestmark = [pytest.mark.usefixtures("empty_engine"), pytest.mark.timeout(3600)]

SCENARIOS = ("G4", "G6")  # one experiment for each shard


@pytest.fixture(scope="module")
def empty_engine():
    if os.geteuid() == 0:
        pytest.skip("needs an ordinary user, not root; see tests/live/README.md")
    if not shutil.which("npx"):
        pytest.skip("needs npx, for the Allure report")
    engine = engine_check.client(20).info()
    mirrors = engine["RegistryConfig"].get("Mirrors") or []
    if [urlsplit(mirror).hostname for mirror in mirrors] != ["127.0.0.1"]:
        pytest.skip("needs an engine whose mirror is on 127.0.0.1; see tests/live/README.md")
    if engine["Images"]:
        pytest.skip(f"needs an empty engine, and this one has {engine['Images']} images; see tests/live/README.md")


@pytest.fixture
def runner(tmp_path):
    repository = create_repository(tmp_path / "repository")
    append_line(repository, "config/rabbitmq.conf", "max_message_size = 8388608")
    variables = {
        "RMQHA": f"git+{ROOT.as_uri()}@{git(ROOT, 'rev-parse', 'HEAD').strip()}",
        "PYTHONPATH": "",
        "RMQ_SCENARIO": ",".join(SCENARIOS),
        "RMQ_TOXIPROXY_IMAGE": f"shopify/toxiproxy:{TOXIPROXY}",  # the engine uses its mirror only for Docker Hub
    }
    return Runner(repository=repository, branch=BRANCH, work=tmp_path / "work", variables=variables, shards=2)


def assert_shards_passed_and_were_published(runner, published):
    # A selection of scenarios is INCOMPLETE, which --fail-on-new lets pass neither in a shard nor in the merge.
    exit_codes = [runner.exit_codes.get(job) for job in ("plan", "verify-1", "verify-2", "verdict")]
    assert exit_codes == [0, NO_VERDICT, NO_VERDICT, NO_VERDICT], runner.format_logs()
    assert (published / "verdict.html").is_file(), runner.format_logs()
    assert (published / "allure-report" / "index.html").is_file(), runner.format_logs()
    merged = read_manifest(published, asked_by="the test")
    assert len(merged.merged) == 2
    assert {record.outcome for record in merged.scenarios} == {"passed"}
    assert {name for record in merged.scenarios for name in record.ids} >= set(SCENARIOS)


def test_github_caches_the_images_and_verifies_a_pull_request(runner):
    assert GitHubRun(runner, event="push").run(only=["images"]), runner.format_logs()
    workspace = runner.jobs["images"].workspace
    with tarfile.open(workspace / "images.tar") as archive:
        saved = {tag for image in json.load(archive.extractfile("manifest.json")) for tag in image["RepoTags"]}
    assert official_image("4.3") in saved
    assert saved == set((workspace / "images.txt").read_text().split())

    pipeline = GitHubRun(runner)
    pipeline.run()

    assert_shards_passed_and_were_published(runner, pipeline.published)
    assert (runner.jobs["verify-1"].workspace / "images.tar").exists(), "the cache was not restored"


def test_gitlab_verifies_a_merge_request(runner):
    pipeline = GitLabRun(runner)
    pipeline.run()

    assert_shards_passed_and_were_published(runner, pipeline.published)
