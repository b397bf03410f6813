"""``rmqha report annotations`` shows the findings of a saved plan at their lines."""

import json

import pytest

from pytest_rmqha import cli
from tests.support.reports import (
    list_figures,
    list_missing,
)


@pytest.fixture
def defect(tmp_path, monkeypatch):
    """Provide a defect in a repository, and work in a subfolder of it."""
    (tmp_path / ".git").mkdir()
    file = tmp_path / "config" / "definitions.json"
    file.parent.mkdir()
    file.touch()
    monkeypatch.chdir(file.parent)
    return {"file": str(file), "line": 4, "severity": "warning", "message": "one copy", "rule": "r", "kind": "defect"}


@pytest.fixture
def annotate(tmp_path, capsys):
    def run(*options, **plan):
        file = tmp_path / "plan.json"
        file.write_text(json.dumps({"exit_code": 1, **plan}))
        assert cli.main(["report", "annotations", str(file), *options]) == 0
        return capsys.readouterr().out

    return run


def test_new_defect_comes_first_and_a_known_one_has_no_annotation(annotate, defect):
    known = defect | {"subject": "old", "is_new": False}
    risk = defect | {"kind": "risk", "line": None, "depends_on": "the clients"}
    new = defect | {"subject": "added", "is_new": True, "promise": "G3"}

    error, warning = annotate(defects=[known, risk, new]).splitlines()

    assert error.startswith("::error file=config/definitions.json,line=4,")
    assert list_missing(error, "[r]", "added", "one copy", "G3") == []
    assert warning.startswith("::warning file=config/definitions.json,line=1,")
    assert "the clients" in warning


def test_annotations_are_capped(annotate, defect):
    lines = annotate(defects=[defect | {"subject": f"queue {number}"} for number in range(6300)]).splitlines()

    assert len(lines) == 10
    assert 6291 in list_figures(lines[-1])


def test_annotation_has_the_title_the_remedy_and_the_words_of_the_promise(annotate, defect):
    defect |= {"title": "A queue is lost", "fix": "Mirror it.", "promise": "G3", "promise_title": "enough replicas"}

    _, _, text = annotate(defects=[defect]).strip().rpartition("::")

    assert list_missing(text, "A queue is lost", "one copy", "G3", "enough replicas", "Mirror it.") == []


def test_gitlab_keeps_two_subjects_on_one_line_apart(annotate, defect):
    defects = [defect | {"subject": "a"}, defect | {"subject": "b"}]

    first, second = json.loads(annotate("--format=gitlab", defects=defects))

    assert first["fingerprint"] != second["fingerprint"]
    assert first["location"] == {"path": "config/definitions.json", "lines": {"begin": 4}}


def test_file_outside_the_repository_is_named_in_the_text(annotate, defect):
    error = defect | {"file": "/srv/haproxy.cfg", "severity": "error", "rule": ""}
    [line] = annotate(errors=[error]).splitlines()

    assert line.startswith("::error title=")
    assert line.endswith("::/srv/haproxy.cfg:4: one copy")


def test_name_of_a_queue_cannot_begin_a_workflow_command(annotate, defect):
    name = "a\n::notice::b"
    assert len(annotate(defects=[defect | {"subject": name, "message": name}]).splitlines()) == 1


def test_plan_without_findings_gets_an_error_only_if_it_failed(annotate):
    assert annotate(exit_code=0) == ""
    assert annotate(exit_code=4).startswith("::error ")


@pytest.mark.parametrize("content", [b"", b"\xff", b"[]", b"{}", b'{"exit_code": 1, "verdict": "NOT SAFE"}'])
def test_other_file_is_refused(tmp_path, capsys, content):
    file = tmp_path / "plan.json"
    file.write_bytes(content)

    assert cli.main(["report", "annotations", str(file)]) == 2
    assert file.name in capsys.readouterr().err
