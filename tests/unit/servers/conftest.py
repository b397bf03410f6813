import pytest

from tests.support.doubles.fake_site import FakeSite


@pytest.fixture
def site(tmp_path):
    return FakeSite(tmp_path)
