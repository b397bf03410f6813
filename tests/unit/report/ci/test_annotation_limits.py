"""No finding vanishes because of how GitHub or GitLab show annotations."""

import json

from pytest_rmqha.report.ci.annotations import (
    NOT_TESTED,
    Annotation,
    AnnotationLevel,
    Checkout,
    format_github,
    format_gitlab,
)


def annotate_lines(level, count):
    return [Annotation(level, "finding", "text", "haproxy.cfg", line) for line in range(1, count + 1)]


def test_findings_on_one_line_have_different_fingerprints(tmp_path):
    annotations = [Annotation(AnnotationLevel.ERROR, "unset", name, "haproxy.cfg", 9) for name in ("AMOUNT", "UNIT")]

    issues = json.loads(format_gitlab(annotations, Checkout("", tmp_path)))

    assert len({issue["fingerprint"] for issue in issues}) == 2


def test_github_gets_ten_of_each_level_and_the_names_of_the_rest(tmp_path):
    annotations = [
        *annotate_lines(AnnotationLevel.ERROR, 11),
        *annotate_lines(AnnotationLevel.WARNING, 10),
        *annotate_lines(AnnotationLevel.NOTICE, 10),
        Annotation(AnnotationLevel.NOTICE, NOT_TESTED, "text"),
    ]

    commands = format_github(annotations, Checkout("", tmp_path)).splitlines()

    assert [command.split()[0] for command in commands] == 10 * ["::error"] + 10 * ["::warning"] + 10 * ["::notice"]
    assert commands[9].endswith("finding (haproxy.cfg:10), finding (haproxy.cfg:11).")
    assert "line=10" in commands[19]
    assert NOT_TESTED in commands[-1]
