"""The deployment and the fake cluster on which upgrade.sh is tested."""

import pytest

from tests.support.upgrade_scripts import ScriptedCluster, make_plan
from tests.support.upgrades import load_files, write_cluster


@pytest.fixture(scope="module")
def deployed(tmp_path_factory):
    return load_files(write_cluster(tmp_path_factory.mktemp("deployed")))


@pytest.fixture
def cluster(tmp_path, deployed):
    """Return a cluster with the shortest upgrade, from 4.2 on Khepri to 4.3."""
    return ScriptedCluster(tmp_path, make_plan(deployed, start="4.2", store="khepri"))
