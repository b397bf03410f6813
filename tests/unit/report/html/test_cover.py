"""The first page of the sign-off document is enough to sign, and leads to the rest."""

from __future__ import annotations

from dataclasses import replace
from itertools import combinations
from pathlib import Path

import pytest

from pytest_rmqha.importers.describe import Description
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.releases.known_hangs import NO_DELIVERIES_AFTER_RESTART, STALE_LEADER, UNANNOUNCED_LEADER
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology
from pytest_rmqha.report.charts.stack_diagram import build_stack_diagram
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.cover import LINES, build_cover
from pytest_rmqha.report.locales.translator import ENGLISH, LANGUAGES
from pytest_rmqha.report.wording.overview import summarise_risk
from pytest_rmqha.results.migrations.missing_fields import infer_layout
from pytest_rmqha.results.model import (
    AgreedDeviation,
    Agreement,
    Check,
    Deselected,
    StackHost,
    StackLayout,
)
from pytest_rmqha.results.verdict.untested import TEXTS
from tests.support.html_pages import FETCHING_TAGS, HOSTILE_TEXT, ParsedPage
from tests.support.reports import (
    list_figures,
    list_missing,
    render_first_page,
    render_later_pages,
    render_markup,
)
from tests.support.summaries import LOSS, make_failed_record, make_manifest, make_record

KILL = make_record("N1", play="kill", outage=4.0, rate=200)
SLOW = Check("x", "failed", "too slow", 9.0, "s", 5)
LATE_VIP = replace(SLOW, message="late VIP", metric="failover", accepted=True)
ACCEPTED = replace(make_record("V1"), outcome="accepted", checks=(LATE_VIP,))
DEVIATION = AgreedDeviation("V1", "failover", 10, owner="A. Rossi", reason="old switch", expires="2027-01-01")
KUBERNETES = Description("bus", (), "", "", orchestrator="Kubernetes")


def test_cover_has_everything_needed_for_sign_off() -> None:
    manifest = make_manifest(
        replace(KILL, notes=(Note("known_risk", "a race"),)),
        make_record("B3", play="restart", outage=36.0),
        layout=StackLayout((StackHost("mq1", brokers=1), StackHost("mq2", brokers=1)), "10.0.0.9"),
        stack={"cores": "2", "memory": "7.7 GiB"},
        deployment=KUBERNETES,
    )
    wanted = (
        "SAFE",
        "Kubernetes",
        "7.7 GiB",
        "a race",
        TEXTS["application"],
        ENGLISH("signed_released"),
        ENGLISH("verify_none"),
    )

    cover = render_first_page(manifest)

    assert list_missing(cover, *wanted) == []
    assert {4, 36, 200} <= set(list_figures(cover))
    assert list_missing(render_later_pages(manifest), "10.0.0.9", "mq1", "mq2") == []


def test_cover_has_the_most_serious_problem_first_and_the_terms_of_a_deviation() -> None:
    failed = [make_failed_record("G1", SLOW), make_failed_record("N2", LOSS)]
    manifest = make_manifest(*failed, ACCEPTED, agreement=Agreement(deviations=(DEVIATION,)))

    cover = render_first_page(manifest)

    assert cover.index("my stack/topology.json:21") < cover.index(ENGLISH.title("G1"))
    assert list_missing(cover, "V1", "A. Rossi", "2027-01-01", "old switch", "late VIP") == []


@pytest.mark.parametrize("lang", ["en", "zh"])
def test_only_applied_deviations_are_listed_and_they_stay_text(lang: str) -> None:
    applied = replace(DEVIATION, reason=f"{HOSTILE_TEXT} old switch")
    unused = replace(DEVIATION, measure="delivery", owner="B. Bianchi")
    manifest = make_manifest(ACCEPTED, agreement=Agreement(deviations=(applied, unused)))

    document = ParsedPage(render_markup(manifest, lang=lang))

    assert LANGUAGES[lang]("verdict_conditions") in document.text
    assert list_missing(document.text, "old switch", "A. Rossi", "2027-01-01") == []
    assert "Bianchi" not in document.text
    assert not FETCHING_TAGS & set(document.tags)


@pytest.mark.parametrize("lang", ["en", "zh"])
def test_long_lists_are_cut_but_no_kind_and_no_open_item_is_hidden(tmp_path: Path, lang: str) -> None:
    kinds = ("known_risk", "assumption", "loss_by_design", "not_tested")
    notes = tuple(Note(kind, f"{kind} {number} " * 30) for kind in kinds for number in range(20))
    failures = [make_failed_record(f"N{number}", replace(SLOW, message=f"slow {number} " * 30)) for number in range(20)]
    manifest = make_manifest(
        replace(KILL, notes=notes), *failures, narrowed=["a"], uncollected=["b"], not_reached=["c"]
    )

    cover = build_cover(page.write(manifest, tmp_path, lang=lang))

    open_items = cover.lists[0]
    assert len(cover.lists) == 5 and all(cover_list.shown for cover_list in cover.lists)
    assert (len(open_items.shown), open_items.omitted) == (3, 0)
    assert sum(sum(cover_list.lines) for cover_list in cover.lists) + len(cover.sentences) <= LINES
    assert 0 < len(cover.causes) < 20


@pytest.mark.parametrize("lang", ["en", "zh"])
def test_what_bears_on_the_verdict_is_open_and_its_evidence_is_folded(lang: str) -> None:
    kinds = ("condition", "known_risk", "client_limit", "assumption", "loss_by_design", "not_tested")
    notes = tuple(Note(kind, f"{kind} {number}.") for kind in (*kinds, "tested") for number in range(9))
    failures = [make_failed_record(f"N{number}", replace(SLOW, message=f"slow {number}.")) for number in range(2, 22)]
    manifest = make_manifest(
        replace(KILL, notes=notes),
        ACCEPTED,
        *failures,
        agreement=Agreement(deviations=(DEVIATION,)),
        left_out=[Deselected("a", ("V2",), "it would reach mysql", code="withheld")],
        uncollected=["broken.py"],
        images={"rmq1": "sha256:aa"},
    )
    needed = [f"{kind} 8." for kind in kinds] + [f"slow {number}" for number in range(2, 22)]
    needed += ["late VIP", "old switch", "broken.py", "it would reach mysql", LANGUAGES[lang].title("V2")]
    evidence = [" tested 8.", "t.py::test_N2", "sha256:aa"]

    document = ParsedPage(render_markup(manifest, lang=lang))

    assert [text for text in needed if text not in document.unfolded_text] == []
    assert [text for text in evidence if text in document.text and text not in document.unfolded_text] == evidence


def test_every_section_is_in_the_contents_and_every_link_has_a_target() -> None:
    markup = render_markup(make_manifest(make_failed_record("N1", LOSS), not_reached=["x"]))
    contents = markup[markup.index("<nav") : markup.index("</nav>")]
    attributes = ParsedPage(markup).attributes
    sections = [f"#{value}" for name, value in attributes if name == "id" and str(value).startswith("section-")]

    assert [value for name, value in ParsedPage(contents).attributes if name == "href"] == sections
    assert {value for name, value in attributes if name == "href"} == set(sections)


def test_plot_is_linked_from_wherever_the_document_is_written(tmp_path: Path) -> None:
    (tmp_path / "r" / "scenarios").mkdir(parents=True)
    (tmp_path / "r" / "scenarios" / "kill.svg").touch()
    manifest = make_manifest(KILL, outages={"kill": [{"fault": "rmq1 killed", "seconds": 4.0}]})

    page.write(manifest, tmp_path / "r", into=tmp_path / "signed.html")

    assert (tmp_path / "signed.html").read_text().count('href="r/scenarios/kill.svg"') == 3


def test_only_scenarios_that_concern_the_stack_count_as_untested() -> None:
    nightly = Deselected("a", ("N3",), "", code="profile", profile="nightly")
    left_out = [
        nightly,
        replace(nightly, ids=("V5",), suits_stack=False),
        replace(nightly, ids=("S13",), kind="demonstration"),
        replace(nightly, ids=("N1",)),
        Deselected("b", ("V1",), "requires a VIP"),
    ]

    section = render_markup(make_manifest(KILL, left_out=left_out)).partition('id="section-not_tested"')[2]
    untested, _, appendix = section.partition('id="section-appendix"')

    assert [name for name in ("N3", "V5", "S13", "N1", "V1") if f"<b>{name}</b>" in untested] == ["N3"]
    assert "requires a VIP" in appendix


@pytest.mark.parametrize("brokers", [1, 3, 5, 7, 12])
@pytest.mark.parametrize(("proxies", "vip"), [(0, ""), (1, ""), (2, "10.0.0.9"), (5, "10.0.0.9")])
def test_boxes_fit_the_diagram_and_distinguish_long_names(brokers: int, proxies: int, vip: str) -> None:
    hosts = [StackHost(f"rabbitmq-production-{number}.example.org", brokers=1) for number in range(brokers)]
    hosts += [StackHost(f"lb{number}", proxies=("haproxy",)) for number in range(proxies)]

    diagram = build_stack_diagram(ENGLISH, StackLayout(tuple(hosts), vip))

    assert diagram is not None
    assert len(diagram.arrows) == 1 + bool(vip) + bool(proxies)
    assert len({box.shown.name for box in diagram.boxes if box.kind == "broker"}) == min(brokers, 8)
    for box in diagram.boxes:
        assert box.x + box.width <= diagram.width and box.y + box.height <= diagram.height
        assert len(box.shown.name) * 6 <= box.width
    for first, second in combinations(diagram.boxes, 2):
        assert first.x + first.width <= second.x or first.y + first.height <= second.y


def test_names_in_the_diagram_stay_text() -> None:
    layout = StackLayout((StackHost(HOSTILE_TEXT, HOSTILE_TEXT, 1, (HOSTILE_TEXT,)),), HOSTILE_TEXT)

    assert not FETCHING_TAGS & set(ParsedPage(render_markup(make_manifest(KILL, layout=layout))).tags)


def test_recorded_layout_equals_the_one_that_an_older_run_implies() -> None:
    topology = Topology(
        name="t",
        brokers=(BrokerSpec("mq", "a", "10.0.0.1"),),
        balancers=(BalancerSpec("lb", "a", "10.0.0.1"),),
        vip="10.0.0.9",
        subnet="",
        gateway="",
        network="",
    )
    rows = (("a", "10.0.0.1", "eth0", "RabbitMQ (mq), HAProxy, keepalived (lb)"),)
    deployment = make_manifest(deployment=Description("d", rows, "VIP 10.0.0.9", ""))
    reference = make_manifest(config_sha256={"mq": {"rabbitmq.conf": ""}, "lb": {"haproxy.cfg": ""}})

    assert StackLayout.of(topology) == StackLayout((StackHost("a", "10.0.0.1", 1, ("haproxy",)),), "10.0.0.9")
    assert infer_layout(deployment).layout == StackLayout.of(topology)
    assert infer_layout(reference).layout == StackLayout(
        (StackHost("mq", brokers=1), StackHost("lb", proxies=("haproxy",)))
    )


@pytest.mark.parametrize("lang", ["en", "zh"])
def test_conditions_stay_on_a_cover_full_of_failures(lang: str) -> None:
    hangs = (STALE_LEADER, UNANNOUNCED_LEADER, NO_DELIVERIES_AFTER_RESTART)
    notes = tuple(Note("condition", hang.risk) for hang in hangs)
    failures = [make_failed_record(f"N{number}", replace(SLOW, message=f"slow {number} " * 30)) for number in range(20)]
    manifest = make_manifest(
        replace(KILL, notes=notes), *failures, narrowed=["a"], uncollected=["b"], not_reached=["c"]
    )

    cover = render_first_page(manifest, lang=lang)

    assert [note for note in notes if summarise_risk(LANGUAGES[lang], note) not in cover] == []
