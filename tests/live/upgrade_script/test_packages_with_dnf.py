"""The functions of upgrade.sh for dnf, with the real dnf and rpm on dummy packages. They need no Docker."""

import functools
import http.server
import os
import shutil
import subprocess
import threading

import pytest

from tests.support.package_hosts import CONFIGURATION_FILE, Host, Package, require_programs, write

OLD = {"rabbitmq-server": "3.13.7-1.el8", "erlang": "26.2.5.16-1.el9"}
NEW = {"rabbitmq-server": "4.2.5-1.el8", "erlang": "27.3.4-1.el9"}


def list_packages():
    for version in ("26.2.5.16-1.el9", "27.3.4-1.el9", "27.3.4.3-1.el9", "28.0-1.el9"):
        yield Package("erlang", version)
    yield Package("erlang", "27.2-1.el9", "Obsoletes: erlang-docbuilder")
    yield Package("erlang-docbuilder", "0.9-1.el9")
    yield Package("erlang-sd_notify", "1.1-1.el9")
    yield Package("rabbitmq-server", "3.13.7-1.el8", "Requires: erlang >= 26.0, erlang < 27.0")
    yield Package("rabbitmq-server", "4.2.5-1.el8", "Requires: erlang >= 26.2, erlang < 28.0")
    yield Package("rabbitmq-server", "4.3.6-1.el8", "Requires: erlang >= 27.0, logrotate >= 2")
    yield Package("logrotate", "1-1.el9")
    yield Package("logrotate", "2-1.el9")
    # Fedora splits Erlang into packages that depend on each other exactly.
    for version in ("26.1-1.fc40", "26.2.1-1.fc40", "26.2.2-1.fc40"):
        yield Package("erlang-erts", version)
        for name in ("erlang-ssl", "erlang-eldap"):
            yield Package(name, version, f"Requires: erlang-erts = {version}")
    yield Package("rabbitmq-server", "3.12.10-1.fc40", "Requires: erlang-ssl")
    yield Package("rabbitmq-server", "3.13.1-1.fc40", "Requires: erlang-ssl, erlang-eldap")


def write_spec(package, path):
    version, release = package.version.split("-")
    is_part_of_erlang = package.name in ("erlang-erts", "erlang-ssl", "erlang-eldap")
    source = "erlang" if is_part_of_erlang else package.name
    lines = [f"Name: {source}", f"Version: {version}", f"Release: {release}", "License: MIT", "BuildArch: noarch"]
    if is_part_of_erlang:
        lines += ["Summary: dummy", "%description", f"%package -n {package.name}"]
    lines += ["Summary: dummy", package.relations, f"%description -n {package.name}"]
    files = [f"/opt/{package.name}/version", f"/opt/{package.name}/{version}"]
    if package.name == "rabbitmq-server":
        files.append(f"/{CONFIGURATION_FILE}")
    lines += ["%install", *(f"echo {version} | install -Dm644 /dev/stdin %{{buildroot}}{file}" for file in files)]
    lines += [f"%files -n {package.name}", *(file.replace("/etc/", "%config(noreplace) /etc/") for file in files)]
    write(path, "\n".join(lines) + "\n")


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    require_programs("dnf", "rpmbuild", "createrepo_c", debian="dnf dnf-plugins-core rpm createrepo-c")
    if os.geteuid() != 0:
        pytest.skip("dnf requires root, even for a private root")
    folder = tmp_path_factory.mktemp("rpms")
    macros = [f"_topdir {folder}", f"_tmppath {folder}", f"_dbpath {folder}/db", "__os_install_post %{nil}"]
    for package in list_packages():
        write_spec(package, folder / "dummy.spec")
        command = ["rpmbuild", "-bb", *(f"--define={macro}" for macro in macros), folder / "dummy.spec"]
        subprocess.run(command, check=True, capture_output=True)
    subprocess.run(["createrepo_c", folder / "RPMS/noarch"], check=True, capture_output=True)
    return folder / "RPMS/noarch"


class DnfHost(Host):
    manager = "dnf"

    def __init__(self, folder, port):
        super().__init__(folder)
        self.repository = folder / "repository"
        self.locks = self.root / "etc/dnf/plugins/versionlock.list"
        self.settings = self.root / "etc/dnf/dnf.conf"
        self.repository_file = self.root / "etc/yum.repos.d/rabbitmq.repo"
        write(self.locks, "")
        write(self.locks.with_suffix(".conf"), f"[main]\nenabled = 1\nlocklist = {self.locks}\n")
        write(self.settings, f"[main]\nbest=1\ngpgcheck=0\nretries=1\npluginconfpath={self.locks.parent}\n")
        write(self.repository_file, f"[rabbitmq]\nname=rabbitmq\nbaseurl=http://127.0.0.1:{port}\nmetadata_expire=0\n")
        self.wrap(
            "dnf", f"--installroot={self.root}", "--releasever=9", "--disableplugin=local,generate_completion_cache"
        )
        self.wrap("rpm", f"--root={self.root}")

    def set_up(self, *packages):
        self.check(f"dnf install --assumeyes --setopt=obsoletes=0 {' '.join(packages)}")

    def set_up_broker(self, *others):
        self.set_up("rabbitmq-server-3.13.7", "erlang-26.2.5.16", *others)

    def list_packages(self):
        return sorted(self.check("rpm --query --all --queryformat '%{NAME} %{VERSION}-%{RELEASE}\\n'").splitlines())

    def read_state(self):
        return self.list_packages(), self.locks.read_text()

    def read_versions(self):
        packages = self.list_packages()
        versions = dict(line.split() for line in packages)
        assert len(versions) == len(packages), packages
        return versions


@pytest.fixture
def host(tmp_path, repository):
    """Return a host whose repository is served on loopback, because dnf caches nothing from a folder."""
    served = shutil.copytree(repository, tmp_path / "repository")
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=served)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield DnfHost(tmp_path, server.server_port)
        server.shutdown()


def append(path, line):
    write(path, f"{path.read_text()}{line}\n")


def test_upgrade_and_restore_install_exact_versions_and_keep_the_configuration(host):
    host.set_up_broker("erlang-sd_notify")
    write(host.root / CONFIGURATION_FILE, "heartbeat = 20\n")

    host.install("4.2.5", "27.3.4")
    upgraded = host.read_versions()
    host.install("3.13.7", "26.2.5.16")

    assert upgraded == NEW | {"erlang-sd_notify": "1.1-1.el9"}
    assert host.read_versions() == OLD | {"erlang-sd_notify": "1.1-1.el9"}
    assert (host.root / CONFIGURATION_FILE).read_text() == "heartbeat = 20\n"
    assert host.locks.read_text() == ""


def test_installed_version_is_found_only_while_a_repository_has_it(host):
    host.set_up_broker()
    host.check("find_with_dnf mq1 3.13.7 26.2.5.16")
    (host.repository / "rabbitmq-server-3.13.7-1.el8.noarch.rpm").unlink()
    host.check(f"createrepo_c {host.repository}")

    assert host.try_installation("3.13.7", "26.2.5.16").returncode == 0
    assert host.run("find_with_dnf mq1 3.13.7 26.2.5.16").returncode != 0


def test_split_erlang_packages_are_upgraded_and_downgraded_together(host):
    host.set_up("rabbitmq-server-3.12.10", "erlang-ssl-26.1")
    parts = ["erlang-erts", "erlang-ssl", "erlang-eldap"]
    append(host.locks, "erlang*-26.1*")

    host.install("3.13.1", "26.2.1")
    upgraded = host.read_versions()
    host.install("3.12.10", "26.1")

    assert upgraded == {"rabbitmq-server": "3.13.1-1.fc40"} | dict.fromkeys(parts, "26.2.1-1.fc40")
    assert host.read_versions() == {"rabbitmq-server": "3.12.10-1.fc40"} | dict.fromkeys(parts, "26.1-1.fc40")
    assert set(host.locks.read_text().split()) == {f"{part}-0:26.1-1.fc40.*" for part in parts}


def test_version_locks_move_to_the_new_versions(host):
    host.set_up_broker("erlang-sd_notify")
    host.check("dnf versionlock add rabbitmq-server erlang erlang-sd_notify; dnf versionlock exclude erlang-28.0")

    host.install("4.2.5", "27.3.4")
    host.check("install_with_dnf mq1 4.2.5 27.3.4; dnf distro-sync --assumeyes")

    assert host.read_versions() == NEW | {"erlang-sd_notify": "1.1-1.el9"}
    assert set(host.check("dnf --quiet versionlock list").split()) == {
        "rabbitmq-server-0:4.2.5-1.el8.*",
        "erlang-0:27.3.4-1.el9.*",
        "erlang-sd_notify-0:1.1-1.el9.*",
        "!erlang-0:28.0-1.el9.*",
    }


@pytest.mark.parametrize("file", ["settings", "repository_file"])
def test_excluded_packages_are_installed_and_stay_excluded(host, file):
    host.set_up_broker()
    append(getattr(host, file), "exclude=rabbitmq-server* erlang*")

    host.install("4.2.5", "27.3.4")
    host.check("dnf upgrade --assumeyes")

    assert host.read_versions() == NEW


def test_another_package_is_upgraded_if_rabbitmq_needs_that(host):
    host.set_up_broker("logrotate-1")

    host.install("4.3.6", "27.3.4.3")

    assert host.read_versions() == {
        "rabbitmq-server": "4.3.6-1.el8",
        "erlang": "27.3.4.3-1.el9",
        "logrotate": "2-1.el9",
    }


@pytest.mark.parametrize(("file", "line"), [("locks", "logrotate-0:1-1.el9.*"), ("settings", "exclude=logrotate")])
def test_lock_or_exclusion_of_another_package_is_respected(host, file, line):
    host.set_up_broker("logrotate-1")
    append(getattr(host, file), line)

    assert "mq1 also needs logrotate-2-1.el9.noarch." in host.read_refusal("4.3.6", "27.3.4")


@pytest.mark.parametrize(
    ("rabbitmq", "erlang", "reason"),
    [
        ("4.2.6", "27.3.4", "No match for argument: rabbitmq-server-4.2.6"),
        ("4.2.5", "27.3", "No match for argument: erlang-27.3"),
        ("4.2.5", "28.0", "conflicting requests"),
    ],
)
def test_missing_or_unsuitable_version_is_refused(host, rabbitmq, erlang, reason):
    host.set_up_broker()
    append(host.settings, "strict=0")

    assert reason in host.read_refusal(rabbitmq, erlang)


def test_removal_is_refused(host):
    host.set_up_broker("erlang-docbuilder")

    refusal = host.read_refusal("4.2.5", "27.2")

    assert "erlang-docbuilder" in refusal
    assert "would remove these packages" in refusal


def test_failed_download_is_refused(host):
    host.set_up_broker()
    (host.repository / "erlang-27.3.4-1.el9.noarch.rpm").unlink()

    assert "Error downloading packages" in host.read_refusal("4.2.5", "27.3.4")


def test_trial_run_keeps_packages_of_a_repository_that_later_disappears(host):
    host.set_up_broker()
    assert host.try_installation("4.2.5", "27.3.4").returncode == 0
    assert host.try_installation("4.3.6", "27.3.4.3").returncode == 0
    shutil.rmtree(host.repository)

    host.check("install_with_dnf mq1 4.2.5 27.3.4; install_with_dnf mq1 4.3.6 27.3.4.3")

    assert host.read_versions() == {
        "rabbitmq-server": "4.3.6-1.el8",
        "erlang": "27.3.4.3-1.el9",
        "logrotate": "2-1.el9",
    }


def test_host_without_the_versionlock_plugin_needs_no_trial_run(host):
    host.set_up_broker()
    write(host.settings, f"[main]\ngpgcheck=0\npluginpath={host.folder}/no-plugins\n")
    shutil.rmtree(host.locks.parent)

    host.check("install_with_dnf mq1 4.2.5 27.3.4")

    assert host.read_versions() == NEW


@pytest.mark.parametrize(("rabbitmq", "erlang", "expected"), [("4.2.5", "27.3.4", NEW), ("3.13.7", "26.2.5.16", OLD)])
def test_interrupted_installation_can_be_repeated_or_undone(host, rabbitmq, erlang, expected):
    host.set_up_broker()
    # rpm installs all new packages before it erases the old ones. This is the state between the two.
    host.check("rpm --install --force --nodeps repository/erlang-27.3.4-1* repository/rabbitmq-server-4.2.5-1*")

    host.install(rabbitmq, erlang)

    assert host.read_versions() == expected
    assert {path.name for path in (host.root / "opt/erlang").iterdir()} == {"version", erlang}
    assert (host.root / "opt/erlang/version").read_text() == f"{erlang}\n"
