"""No secret of a user's stack appears in any output or file, however the run ends."""

from __future__ import annotations

import base64
import html
import json
import os
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.plugin import planted, without_engine
from tests.plugin.bad_input import machine
from tests.plugin.conftest import HEAD, installed

ROOT = Path(__file__).resolve().parents[3]
BODY = f"""
import os
import warnings
import allure
from pathlib import Path


def said():
    return Path(os.environ["{without_engine.SAYS}"]).read_text()


@pytest.mark.rmq_scenario("N1")
def test_one(rmq_stack, record_property):
    everything = said()
    print(everything)
    warnings.warn(everything)  # pytest shows this line, too: KNOWN
    allure.attach(everything, "everything")
    record_property("everything", everything)
    rmq_stack.dump("one", everything)
    ENDS


@pytest.mark.rmq_scenario("N2")
def test_two():
    holds(said())
"""


def spellings(secret: str) -> dict[str, str]:
    login = base64.b64encode(f"ops:{secret}".encode()).decode()
    return {
        "as it is": secret,
        "URL": quote(secret, safe=""),
        "JSON": json.dumps(secret)[1:-1],
        "HTML": html.escape(secret),
        "base64": base64.b64encode(secret.encode()).decode(),
        "base64 of user:password": login,
    }


class Place:
    """A folder with a user's stack, and the secrets that are planted in it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.secrets: dict[str, str] = {}
        self.former: list[dict[str, str]] = []
        self.plant_anew()

    def plant_anew(self) -> None:
        """Plant new secrets, as if all passwords had been changed."""
        self.former.append(self.secrets)
        self.secrets = {}
        folder = self.folder
        planted.write_stack(folder, self.secrets, (ROOT / "compose" / "3node.yaml").read_text())
        self.options = [planted.plant(option, self.secrets) for option in planted.OPTIONS]
        variables = {name: planted.plant(text, self.secrets) for name, text in planted.VARIABLES.items()}
        output_file = folder / "says.txt"
        known = {place: secret for place, secret in self.secrets.items() if not place.startswith("?")}
        output_file.write_text(
            "\n".join(
                f"{encoding}. {spelling}"
                for secret in known.values()
                for encoding, spelling in spellings(secret).items()
            )
        )
        self.environment = {**os.environ, "PYTHONPATH": str(ROOT), without_engine.SAYS: str(output_file), **variables}
        self.environment["XDG_STATE_HOME"] = str(folder.with_name(f"{folder.name}-state"))
        self.given = {
            folder / "compose.yaml",
            output_file,
            *(folder / name for name in planted.BESIDE),
            *folder.glob("theirs/*"),
        }

    def run(self, ends: str, up: str = "") -> machine.ProcessResult:
        test = self.folder / "test_scenarios.py"
        test.write_text(HEAD + BODY.replace("ENDS", ends).replace("KNOWN", self.secrets["default_pass"]))
        self.given.add(test)
        arguments = ["-p", "no:cacheprovider", "-p", "tests.plugin.without_engine", "-rA"]
        arguments += [] if installed() else ["-p", "pytest_rmqha.plugin"]
        arguments += [
            "--rmq-config=theirs",
            "--rmq-topology=./compose.yaml",
            "--junitxml=junit.xml",
            "--alluredir=allure",
        ]
        environment = {**self.environment, without_engine.UP: up}
        result = machine.run("session", [*arguments, "--showlocals", *self.options], self.folder, environment)
        (self.folder / "terminal.txt").write_text(result.text)
        return result

    def rmqha(self, *arguments: str) -> machine.ProcessResult:
        result = machine.run("rmqha", arguments, self.folder, self.environment, without_engine.for_commands)
        (self.folder / f"{'-'.join(arguments[:2])}.txt").write_text(result.text)
        return result

    def left(self) -> Iterator[Path]:
        yield from (path for path in sorted(self.folder.rglob("*")) if path.is_file() and path not in self.given)

    def leaks(self) -> list[str]:
        return [
            f"{leak} is in {path.relative_to(self.folder)}"
            for path in self.left()
            if "__pycache__" not in path.parts
            for known in (*self.former, self.secrets)
            for leak in planted.find_leaks(path.read_bytes().decode(errors="replace"), known, spellings)
        ]


@pytest.fixture
def place(tmp_path: Path) -> Place:
    return Place(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ends", "up", "code", "files"),
    [
        ("holds(everything)", "", 0, {"verdict.html", "haproxy.cfg", "junit.xml"}),
        ("raise AssertionError(everything)", "", 1, {"verdict.html", "haproxy.cfg", "junit.xml", "error.txt"}),
        ("holds()", "fails", 1, {"verdict.html", "haproxy.cfg", "junit.xml", "error.txt"}),
        ("holds()", "refused", 4, {"timeline.jsonl", "junit.xml"}),
        ("raise KeyboardInterrupt(everything)", "", 2, {"verdict.html", "haproxy.cfg"}),
        ("os.kill(os.getpid(), 9)", "", -9, {"manifest.json", "timeline.partial.jsonl", "haproxy.cfg"}),
    ],
    ids=["green", "red", "not up", "refused", "interrupted", "killed"],
)
def test_files_of_a_run_contain_no_secret(place: Place, ends: str, up: str, code: int, files: set[str]) -> None:
    result = place.run(ends, up)

    assert result.code == code, result.text[-3000:]
    assert files <= {path.name for path in place.left()}
    assert place.leaks() == []


@pytest.mark.slow
def test_files_of_a_parallel_run_contain_no_secret(place: Place) -> None:
    place.options.append("-n2")

    result = place.run("raise AssertionError(everything)")

    assert result.code == 1, result.text[-3000:]
    (folder,) = (place.folder / "reports").iterdir()
    assert (folder / "evidence/one/error.txt").is_file()
    assert (folder / "configuration/lb1/haproxy.cfg").is_file()
    assert (place.folder / "allure/environment.properties").is_file()
    assert place.leaks() == []


@pytest.mark.slow
def test_reports_derived_from_runs_contain_no_secret(place: Place) -> None:
    place.run("holds(everything)")
    first = {path.name for path in (place.folder / "reports").iterdir()}
    place.plant_anew()
    place.run("raise AssertionError(everything)")
    runs = sorted((path.name for path in (place.folder / "reports").iterdir()), key=lambda name: name not in first)

    compared = place.rmqha("report", "compare", *runs)
    codes = [place.rmqha("report", "verdict", *runs).code, place.rmqha("report", "matrix", *runs[:1]).code]
    codes.append(place.rmqha("report", "merge", *runs[1:], "--into", "merged").code)

    assert (compared.code, codes) == (1, [0, 3, 1])
    assert "rabbitmq.conf of rmq1, rmq2, rmq3: only in passwords" in compared.text
    assert place.leaks() == []


@pytest.mark.slow
def test_changed_secrets_change_no_plain_digest_but_prevent_resuming(place: Place) -> None:
    place.run("holds(everything)")
    (first,) = (place.folder / "reports").iterdir()
    place.plant_anew()
    place.run("holds(everything)")
    place.options.append(f"--rmq-resume={first}")

    resumed = place.run("holds(everything)")

    before, after = (json.loads(path.read_text()) for path in place.folder.glob("reports/*/manifest.json"))
    for field in ("config_digest", "config_sha256", "imported_sha256", "made_of"):
        assert before.get(field) == after.get(field)
    assert "the configuration files or the agreement differ" in " ".join(resumed.text.split())


def test_a_check_of_the_files_shows_no_secret(place: Place) -> None:
    result = place.rmqha("config", "check", "theirs", "--topology=./compose.yaml")

    assert result.code == 0, result.text
    assert "theirs/haproxy.cfg:7: warning: unknown keyword 'as it is. ***'" in result.text
    assert place.leaks() == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "options", "shown"),
    [
        ("", "", "--rmq-image=ci:@image@@reg.example/X", "got ci:***@reg.example/X; "),
        ("c.yaml", "services:\n  a:\n    PASSWORD: @yaml@: 1\n", "--rmq-topology=./c.yaml", "line 3, column"),
        ("c.yaml", "services: {a: {environment: {PASSWORD: '@yaml@${'}}}\n", "--rmq-topology=./c.yaml", "PASSWORD"),
        (".env", "SHOP_PASSWORD @dotenv@\n", "--rmq-topology=./compose.yaml", "line 1 of env file"),
        ("a.yaml", "limits: {password: @agreement@}\n", "--rmq-agreement=a.yaml", "a.yaml:1"),
    ],
)
def test_error_about_a_refused_file_contains_no_secret(
    place: Place, name: str, text: str, options: str, shown: str
) -> None:
    if name:
        (place.folder / name).write_text(planted.plant(text, place.secrets))
        place.given.add(place.folder / name)
    option = planted.plant(options, place.secrets)
    (place.folder / "test_it.py").write_text("import pytest\n@pytest.mark.rmq_scenario('N1')\ndef test_it(): pass\n")

    known = {variable: value for variable, value in place.environment.items() if variable != "PYTEST_ADDOPTS"}

    result = machine.run("pytest", ["--rmq-plan", "test_it.py", option], place.folder, known)

    (place.folder / "terminal.txt").write_text(result.text)
    assert result.code == 4, result.text
    assert shown in result.text
    assert place.leaks() == []
