"""The balancers' image follows the user's HAProxy. Another is tried only if the first rejects the files' syntax."""

import pytest

from pytest_rmqha.backends.containers.images import haproxy_image
from pytest_rmqha.backends.containers.images.haproxy_image import choose_image, describe_choice
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.findings.finding import ERROR, Finding
from pytest_rmqha.settings.image_spec import find_haproxy_series, specify_balancer
from pytest_rmqha.settings.settings import list_image_specs
from tests.support.inputs.balancer_copies import OWN_IMAGE, load_project, load_servers, with_global, with_version
from tests.support.run_settings import make_settings

UNKNOWN = "unknown keyword 'init-state'"


class Images:
    """``errors`` has the message with which a series rejects the files, and ``checked`` the series that were asked."""

    def __init__(self):
        self.errors = {}
        self.checked = []

    def check(self, _topology, images, *_, **__):
        series = find_haproxy_series(images["balancer"])
        self.checked.append(series)
        return [Finding("haproxy.cfg", 2, ERROR, self.errors[series], "haproxy -c")] if series in self.errors else []


@pytest.fixture
def images(monkeypatch):
    fake_images = Images()
    monkeypatch.setattr(haproxy_image, "check_in_images", fake_images.check)
    monkeypatch.setattr(haproxy_image, "read_registry", lambda: None)
    monkeypatch.setattr(haproxy_image.store, "is_present", lambda _tag: True)
    return fake_images


def choose(configuration, **options):
    """Return the series of the chosen image, or its tag if it is not a shipped one."""
    settings = make_settings(version="3.10", **options)
    tags = {spec.role: spec.tag for spec in list_image_specs(settings, configuration.topology)}
    image = choose_image(settings, configuration, tags, say=lambda _text: None)
    return find_haproxy_series(image) or image


@pytest.mark.usefixtures("images")
@pytest.mark.parametrize(
    ("changes", "series"), [([], "2.6"), ([with_version("1.8")], "2.2"), ([with_version("2.8.14")], "3.0")]
)
def test_image_has_the_stated_haproxy_or_else_that_of_the_brokers_series(changes, series, tmp_path):
    assert choose(load_servers(tmp_path, *changes)) == series


@pytest.mark.usefixtures("images")
def test_image_follows_the_tag_of_the_one_that_it_replaces(tmp_path):
    assert choose(load_project(tmp_path, image="haproxy:3.2-alpine")) == "3.2"


def test_balancer_image_wins_over_the_stated_version(images, tmp_path):
    assert choose(load_servers(tmp_path, with_version("2.8")), balancer_image=OWN_IMAGE) == OWN_IMAGE
    assert images.checked == []


def test_newest_series_that_accepts_the_files_replaces_one_that_rejects_them(images, tmp_path):
    images.errors = {"2.6": UNKNOWN, "3.2": UNKNOWN}

    assert choose(load_servers(tmp_path)) == "3.0"


def test_first_image_stays_if_every_series_rejects_the_files(images, tmp_path):
    images.errors = dict.fromkeys(["2.2", "2.6", "3.0", "3.2"], UNKNOWN)

    assert choose(load_servers(tmp_path)) == "2.6"


def test_error_that_is_not_about_syntax_tries_no_other_series(images, tmp_path):
    images.errors = {"2.6": "unable to find required default_backend: 'amqp'"}

    assert choose(load_servers(tmp_path)) == "2.6"
    assert images.checked == ["2.6"]


def test_packaged_version_that_rejects_the_files_is_not_replaced(images, tmp_path):
    images.errors = {"2.6": UNKNOWN}

    assert choose(load_servers(tmp_path, with_version("2.6.12"))) == "2.6"


@pytest.mark.parametrize(("version", "series"), [("2.4", "2.2"), ("2.5", "2.6")])
def test_older_series_is_tried_unless_the_stated_version_rejects_the_keyword(version, series, images, tmp_path):
    images.errors = {"2.6": "nbproc is not supported any more"}

    assert choose(load_servers(tmp_path, with_version(version), with_global("nbproc 2"))) == series


def test_image_that_cannot_be_built_is_passed_over(images, tmp_path, monkeypatch):
    def fail(*_, **__):
        raise ToolFailed("no mirror")

    images.errors = {"2.6": UNKNOWN}
    monkeypatch.setattr(haproxy_image.store, "is_present", lambda tag: find_haproxy_series(tag) == "3.0")
    monkeypatch.setattr(haproxy_image.store, "ensure", fail)

    assert choose(load_servers(tmp_path)) == "3.0"


def test_only_a_replacement_is_noted():
    first = specify_balancer("2.6").tag

    (note,) = describe_choice(first, specify_balancer("3.2").tag)

    assert note.text == "HAProxy 2.6 rejects your files, so HAProxy 3.2 runs in its place"
    assert describe_choice(first, first) == []
