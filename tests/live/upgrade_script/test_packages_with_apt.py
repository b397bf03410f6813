"""The functions of upgrade.sh for apt, with the real apt and dpkg on dummy packages. They need no Docker."""

import shutil
import subprocess

import pytest

from tests.support.package_hosts import CONFIGURATION_FILE, Host, Package, require_programs, write

OLD_ERLANG = "1:26.2.5.16-1rmq1ppa1~ubuntu22.04.1"
DEBIAN_ERLANG = "1:25.2.3+dfsg-1+deb12u1"
ERLANG_VERSIONS = [DEBIAN_ERLANG, OLD_ERLANG, "1:27.1-1", "1:27.1+dfsg-1", "1:27.3.4-1", "1:27.3.4.3-1", "1:28.0-1"]
OLD_LIBRARIES = ["erlang-crypto", "erlang-ssl"]
LIBRARIES = [*OLD_LIBRARIES, "erlang-eldap"]
# Kills the dpkg that runs it, once, if the test has asked for that.
MAINTAINER_SCRIPT = '#!/bin/sh\nif rm "$ROOT/interrupt-{name}-{script}" 2>/dev/null; then kill -9 $PPID; fi\n'


def describe_rabbitmq(version, oldest, too_new, libraries, *others):
    dependencies = list(others)
    for name in ["erlang-base", *libraries]:
        for limit in (f">= 1:{oldest}", f"<< 1:{too_new}"):
            dependencies.append(f"{name} ({limit}) | esl-erlang ({limit})")
    return Package("rabbitmq-server", version, f"Depends: {', '.join(dependencies)}")


def list_packages():
    for version in ERLANG_VERSIONS:
        yield Package("erlang-base", version)
        for name in LIBRARIES:
            yield Package(name, version, f"Depends: erlang-base (= {version})")
    for version in ("1:26.2.5-1", "1:27.3.4-1"):
        yield Package("esl-erlang", version, "Conflicts: erlang-base")
    yield describe_rabbitmq("3.10.8-1.1+deb12u1", "23.2", "26.0", OLD_LIBRARIES)
    yield describe_rabbitmq("3.13.7-1", "26.0", "27.0", OLD_LIBRARIES)
    yield describe_rabbitmq("4.2.5-1", "26.2", "28.0", LIBRARIES)
    yield describe_rabbitmq("4.2.50-1", "26.2", "28.0", LIBRARIES)
    yield describe_rabbitmq("4.3.6-1", "27.0", "28.0", LIBRARIES, "logrotate (>= 2)")
    yield Package("logrotate", "1-1")
    yield Package("logrotate", "2-1")
    yield Package("erlang-cowlib", "1.3.0-3", "Depends: erlang-base")
    yield Package("erlang-erl-docgen", OLD_ERLANG, f"Depends: erlang-base (= {OLD_ERLANG})")


def build_package(package, tree, repository):
    header = f"Package: {package.name}\nVersion: {package.version}\nArchitecture: all\n"
    write(tree / "DEBIAN/control", f"{header}Maintainer: Nobody\nDescription: dummy\n{package.relations}\n")
    (tree / "DEBIAN").chmod(0o755)
    for script in ("preinst", "postinst"):
        write(tree / "DEBIAN" / script, MAINTAINER_SCRIPT.format(name=package.name, script=script), 0o755)
    if package.name == "rabbitmq-server":
        write(tree / CONFIGURATION_FILE, f"# {package.version}\n")
        write(tree / "DEBIAN/conffiles", f"/{CONFIGURATION_FILE}\n")
    subprocess.run(["dpkg-deb", "-Znone", "--build", tree, repository], check=True, capture_output=True)


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    require_programs("apt-get", "dpkg-scanpackages", debian="apt dpkg-dev")
    folder = tmp_path_factory.mktemp("debs")
    for package in list_packages():
        build_package(package, tmp_path_factory.mktemp("tree"), folder)
    index = subprocess.run(["dpkg-scanpackages", "--multiversion", "."], cwd=folder, check=True, capture_output=True)
    (folder / "Packages").write_bytes(index.stdout)
    return folder


class AptHost(Host):
    manager = "apt"

    def __init__(self, folder, repository):
        super().__init__(folder)
        self.repository = shutil.copytree(repository, folder / "repository")
        for name in ("etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/cache/apt", "var/lib/apt", "var/log/apt"):
            (self.root / name).mkdir(parents=True)
        write(self.root / "var/lib/dpkg/status", "")
        # Unlike "file:", "copy:" downloads into the cache.
        write(self.root / "etc/apt/sources.list", f"deb [trusted=yes] copy:{self.repository} ./\n")
        settings = f'Dir "{self.root}";\nDir::Bin::dpkg "{folder}/bin/dpkg";\nAPT::Sandbox::User "root";\n'
        write(folder / "apt.conf", settings)
        self.environment["APT_CONFIG"] = str(folder / "apt.conf")
        forces = "--force-not-root,script-chrootless,unsafe-io"
        self.wrap("dpkg", f"--root={self.root}", f"--log={folder}/dpkg.log", forces)
        self.wrap("dpkg-query", f"--admindir={self.root}/var/lib/dpkg")

    def set_up(self, *packages):
        self.check(f"apt-get update; apt-get install --yes {' '.join(packages)}")

    def set_up_broker(self, *others, rabbitmq="3.13.7-1", erlang=OLD_ERLANG):
        erlang_packages = [f"{name}={erlang}" for name in ["erlang-base", *OLD_LIBRARIES]]
        self.set_up(f"rabbitmq-server={rabbitmq}", *erlang_packages, *others)

    def read_state(self):
        return self.check("dpkg-query --show --showformat '${Package} ${Version} ${Status}\\n'").splitlines()

    def read_versions(self):
        rows = [line.split() for line in self.read_state()]
        return {row[0]: row[1] for row in rows if row[-1] == "installed"}


@pytest.fixture
def host(tmp_path, repository):
    return AptHost(tmp_path, repository)


def expect_versions(rabbitmq, erlang):
    return {"rabbitmq-server": rabbitmq} | dict.fromkeys(["erlang-base", *LIBRARIES], erlang)


@pytest.mark.parametrize(
    ("erlang", "build"), [("27.3.4", "1:27.3.4-1"), ("27.3.4.3", "1:27.3.4.3-1"), ("26.2.5.16", OLD_ERLANG)]
)
def test_exact_versions_are_installed_with_a_new_erlang_dependency(host, erlang, build):
    host.set_up_broker()

    host.install("4.2.5", erlang)

    assert host.read_versions() == expect_versions("4.2.5-1", build)


def test_restore_downgrades_to_debians_build_and_keeps_the_configuration(host):
    host.set_up_broker(rabbitmq="3.10.8-1.1+deb12u1", erlang=DEBIAN_ERLANG)
    write(host.root / CONFIGURATION_FILE, "heartbeat = 20\n")
    host.install("4.2.5", "27.3.4")

    host.install("3.10.8", "25.2.3")

    assert host.read_versions() == expect_versions("3.10.8-1.1+deb12u1", DEBIAN_ERLANG)
    assert (host.root / CONFIGURATION_FILE).read_text() == "heartbeat = 20\n"


def test_installed_version_is_found_only_while_a_repository_has_it(host):
    host.set_up_broker()
    host.check("find_with_apt mq1 3.13.7 26.2.5.16")
    (host.repository / "rabbitmq-server_3.13.7-1_all.deb").unlink()
    host.check(f"cd {host.repository}; dpkg-scanpackages --multiversion . >Packages")

    assert host.try_installation("3.13.7", "26.2.5.16").returncode == 0
    assert host.run("find_with_apt mq1 3.13.7 26.2.5.16").returncode != 0


@pytest.mark.parametrize("file", ["preferences", "preferences.d/rabbitmq"])
def test_held_and_pinned_packages_stay_at_the_new_versions(host, file):
    host.set_up_broker()
    host.check("apt-mark hold rabbitmq-server erlang-base")
    pins = (
        f"Package: erlang*\nPin: version {OLD_ERLANG}\nPin-Priority: 1001\n\n"
        "Package: rabbitmq-server\nPin: version 3.13.7-1\nPin-Priority: 1001\n"
    )
    write(host.root / "etc/apt" / file, pins)

    output = host.install("4.2.5", "27.3.4")
    host.check("apt-get dist-upgrade --yes --allow-downgrades")

    assert host.read_versions() == expect_versions("4.2.5-1", "1:27.3.4-1")
    assert set(host.check("apt-mark showhold").split()) == set(host.read_versions())
    assert (host.root / "etc/apt" / file).read_text() == pins
    assert "Update the pins" in output


def test_pin_chooses_between_two_builds_of_a_version(host):
    host.set_up_broker()
    write(host.root / "etc/apt/preferences.d/erlang", "Package: erlang*\nPin: version 1:27.1-1\nPin-Priority: 999\n")

    host.install("4.2.5", "27.1")

    assert host.read_versions() == expect_versions("4.2.5-1", "1:27.1-1")


def test_hold_of_another_package_is_respected(host):
    host.set_up_broker("logrotate=1-1")
    host.check("apt-mark hold logrotate")

    assert "logrotate" in host.read_refusal("4.3.6", "27.3.4")


def test_pin_of_another_package_is_respected(host):
    host.set_up_broker("logrotate=1-1")
    write(host.root / "etc/apt/preferences", "Package: logrotate\nPin: version 1-1\nPin-Priority: 1001\n")

    assert "logrotate" in host.read_refusal("4.3.6", "27.3.4")


def test_library_with_versions_of_its_own_is_left_alone(host):
    host.set_up_broker("erlang-cowlib")

    output = host.install("4.2.5", "27.3.4")

    assert host.read_versions() == expect_versions("4.2.5-1", "1:27.3.4-1") | {"erlang-cowlib": "1.3.0-3"}
    assert "erlang-cowlib" not in host.check("apt-mark showhold")
    assert "Warning" not in output


def test_esl_erlang_is_upgraded_in_place(host):
    host.set_up("esl-erlang=1:26.2.5-1", "rabbitmq-server=3.13.7-1")

    host.install("4.2.5", "27.3.4")

    assert host.read_versions() == {"rabbitmq-server": "4.2.5-1", "esl-erlang": "1:27.3.4-1"}


@pytest.mark.parametrize(
    ("rabbitmq", "erlang", "reason"),
    [
        ("4.2.6", "27.3.4", "No repository of mq1 has rabbitmq-server 4.2.6"),
        ("4.2.5", "27.3", "No repository of mq1 has erlang-base 27.3."),
        ("4.2.5", "27.10", "No repository of mq1 has erlang-base 27.10"),
        ("4.2.5", "28.0", "unmet dependencies"),
    ],
)
def test_missing_or_unsuitable_version_is_refused(host, rabbitmq, erlang, reason):
    host.set_up_broker()

    assert reason in host.read_refusal(rabbitmq, erlang)


def test_removal_is_refused(host):
    host.set_up_broker("erlang-erl-docgen")

    assert "erlang-erl-docgen" in host.read_refusal("4.2.5", "27.3.4")


def test_failed_download_is_refused(host):
    host.set_up_broker()
    (host.repository / "erlang-eldap_27.3.4-1_all.deb").unlink()

    assert "Failed to fetch" in host.read_refusal("4.2.5", "27.3.4")


def test_broken_unrelated_repository_is_no_obstacle(host):
    host.set_up_broker()
    write(host.root / "etc/apt/sources.list.d/other.list", f"deb copy:{host.folder}/missing stable main\n")
    assert host.run("apt-get update").returncode != 0

    host.install("4.2.5", "27.3.4")

    assert host.read_versions() == expect_versions("4.2.5-1", "1:27.3.4-1")


def test_trial_run_keeps_packages_that_the_repository_later_drops(host):
    host.set_up_broker()
    assert host.try_installation("4.2.5", "27.3.4").returncode == 0
    assert host.try_installation("4.3.6", "27.3.4.3").returncode == 0
    shutil.rmtree(host.repository)
    write(host.repository / "Packages", "")

    host.check("install_with_apt mq1 4.2.5 27.3.4; install_with_apt mq1 4.3.6 27.3.4.3")

    assert host.read_versions() == expect_versions("4.3.6-1", "1:27.3.4.3-1") | {"logrotate": "2-1"}


def test_installation_reads_a_repository_corrected_after_the_trial_run(host):
    host.set_up_broker()
    host.check('rm -r "$ROOT/var/lib/apt/lists"')

    host.check("install_with_apt mq1 4.2.5 27.3.4")

    assert host.read_versions() == expect_versions("4.2.5-1", "1:27.3.4-1")


@pytest.mark.parametrize(
    "moment", ["erlang-base-preinst", "erlang-ssl-preinst", "erlang-eldap-preinst", "rabbitmq-server-postinst"]
)
@pytest.mark.parametrize(
    ("rabbitmq", "erlang", "build"), [("4.2.5", "27.3.4", "1:27.3.4-1"), ("3.13.7", "26.2.5.16", OLD_ERLANG)]
)
def test_interrupted_installation_can_be_repeated_or_undone(host, moment, rabbitmq, erlang, build):
    host.set_up_broker()
    write(host.root / f"interrupt-{moment}", "")
    assert host.run_installation("4.2.5", "27.3.4").returncode == 1

    host.install(rabbitmq, erlang)

    versions = host.read_versions()
    assert versions.pop("rabbitmq-server") == f"{rabbitmq}-1"
    assert set(versions.values()) == {build}
    assert host.check("dpkg --audit") == ""
