"""The findings for examples/howto-2016: for the printed files, and for each mistake alone in the repaired ones."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from pytest_rmqha.formats.keepalived.vrrp import find_other_vips
from pytest_rmqha.rules.catalogue import RULES
from pytest_rmqha.rules.preflight.image_files import check_paths
from tests.mutation.howto import CHECK, ENGINE, EXAMPLE, MENDED, MISTAKES, PRINTED, main
from tests.mutation.scenarios import index_tests
from tests.support.inputs.read_folders import format_findings, format_suspects, read


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name, mistake in MISTAKES.items() if mistake.seen_by not in (ENGINE, "")])
def test_mistake_is_named_by_file_and_line_until_it_is_repaired(name: str, tmp_path: Path) -> None:
    mistake, folder = MISTAKES[name], tmp_path / "config"
    assert main([name, str(folder)]) == 0

    diagnose = format_findings if mistake.seen_by == CHECK else lambda place: format_suspects(place, mistake.seen_by)
    assert mistake.seen_by in (CHECK, *RULES)
    assert re.search(mistake.says, diagnose(folder)), diagnose(folder)
    assert not re.search(mistake.says, diagnose(MENDED))


@pytest.mark.parametrize("name", [name for name, mistake in MISTAKES.items() if mistake.seen_by in (ENGINE, "")])
def test_files_with_any_other_mistake_can_be_loaded(name: str, tmp_path: Path) -> None:
    assert main([name, str(tmp_path / "config")]) == 0
    read(tmp_path / "config")


def test_missing_script_is_named_after_the_image_is_inspected(tmp_path: Path) -> None:
    main(["no-such-script", str(tmp_path / "config")])
    _, files = read(tmp_path / "config")

    findings = check_paths(files.balancers["lb1"], {"/etc/keepalived/vip_changed.sh": "absent"})

    assert re.search(MISTAKES["no-such-script"].says, "\n".join(map(str, findings)))


def test_mistakes_of_the_printed_files_are_reported() -> None:
    findings = format_findings(PRINTED, "3node-ram")
    for expected in (
        r"lb1/keepalived\.conf:29: warning: the passwords differ .*gateway",
        r"lb1/keepalived\.conf:52: warning: the passwords differ .*rabbitmq",
        r"haproxy\.cfg:10: warning: timeout client of 60 s",
        r"definitions\.json:\d+: warning: policy ha: \^ha\\\. matches no queue defined in vhost /",
    ):
        assert re.search(expected, findings), findings


def test_repaired_files_have_no_findings_and_two_vips() -> None:
    for topology in ("3node", str(EXAMPLE / "compose.yaml")):
        assert format_findings(MENDED, topology) == ""
        declared, files = read(MENDED, topology)
        assert find_other_vips(declared.vip or "", files.balancers) == ("198.18.40.45",)


def test_nginx_can_read_the_status_page_despite_the_umask_of_keepalived(tmp_path: Path) -> None:
    (tmp_path / "log" / "keepalived").mkdir(parents=True)
    script = (MENDED / "notify.sh").read_text(encoding="utf-8").replace("/var/", f"{tmp_path}/")

    subprocess.run(["sh", "-c", script, "sh", "INSTANCE", "gateway", "MASTER", "250"], check=True, umask=0o177)

    page = tmp_path / "www" / "html" / "vip.txt"
    assert page.read_text(encoding="utf-8").endswith("Z INSTANCE gateway MASTER 250\n")
    assert page.stat().st_mode & 0o777 == 0o644


def test_writing_a_mistake_prints_the_tests_that_detect_it(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["guest", str(tmp_path / "config")]) == 0
    assert re.search(f"--rmq-config={tmp_path}/config --rmq-agreement=.* -k 'test_no_default", capsys.readouterr().out)
    assert all(set(mistake.shown_by) <= set(index_tests()) for mistake in MISTAKES.values())


def test_existing_folder_is_not_overwritten(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["guest", str(tmp_path)]) == 1
    assert "howto: " in capsys.readouterr().err
    assert main(["no-such-mistake"]) == 2
    assert main([]) == 0
    assert "killall" in capsys.readouterr().out
