"""``rmqha report allure``, with a stand-in for npx."""

import pytest

from pytest_rmqha import cli

PAGE = '<meta name="allure-report-uuid" content="1"><title>RabbitMQ high availability</title>'
BUILDS = f"""echo "$*" > called; /bin/mkdir -p "$RMQHA_OUT"; echo '{PAGE}' > "$RMQHA_OUT/index.html\""""


@pytest.fixture
def npx(tmp_path, monkeypatch):
    (tmp_path / "reports/allure-results").mkdir(parents=True)
    (tmp_path / "reports/allure-results/1-result.json").write_text("{}")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))

    def install(body):
        (tmp_path / "npx").write_text(f"#!/bin/sh\n{body}\n")
        (tmp_path / "npx").chmod(0o755)

    return install


def test_pinned_versions_write_beside_the_results(npx, tmp_path):
    npx(f'test -f "$RMQHA_SCRIPTS/allurerc.mjs" -a "$ALLURE_NO_ANALYTICS" = true || exit 1; {BUILDS}')

    assert [cli.main(["report", "allure"]) for _ in range(2)] == [0, 0]
    assert "-p node@22 -p allure@3.18.0" in (tmp_path / "called").read_text()
    assert (tmp_path / "reports/allure-report/index.html").exists()


@pytest.mark.parametrize("body", ["exit 7", "exit 0", f"{BUILDS}; exit 1", None])
def test_report_that_was_not_built_is_an_error(npx, capsys, body):
    if body:
        npx(body)

    assert cli.main(["report", "allure"]) == 2
    assert ("built no report" if body else "no npx") in capsys.readouterr().err


def test_missing_results_are_an_error(npx, capsys):
    npx(BUILDS)

    assert cli.main(["report", "allure", "elsewhere"]) == 2
    assert "no test results in" in capsys.readouterr().err


@pytest.mark.parametrize("file", ["site/notes.txt", "site/index.html", "reports/index.html"])
def test_folder_with_other_files_is_not_replaced(npx, tmp_path, file):
    npx(BUILDS)
    path = tmp_path / file
    path.parent.mkdir(exist_ok=True)
    path.write_text("<a href=allure>Our allure report</a>")

    assert cli.main(["report", "allure", "--into", str(path.parent)]) == 2
    assert path.exists() and not (tmp_path / "called").exists()


def test_failed_build_leaves_the_earlier_report(npx, tmp_path):
    npx(BUILDS)
    cli.main(["report", "allure"])
    npx("exit 1")

    assert cli.main(["report", "allure"]) == 2
    assert PAGE in (tmp_path / "reports/allure-report/index.html").read_text()


def test_history_of_another_project_is_not_continued(npx, tmp_path, capsys):
    npx(BUILDS)
    (tmp_path / "allure-history.jsonl").write_text('{"name":"Allure Report"}\n')

    assert cli.main(["report", "allure", "--into", "public"]) == 2
    assert "allure-history.jsonl, which would be overwritten" in capsys.readouterr().err
