"""Lays out the diagram of a stack, from left to right: clients, VIP, proxies and brokers."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.text_width import shorten
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.model import StackHost, StackLayout

# Lengths are in the units of the drawing. In print, one is about a quarter of a millimetre.
WIDTH = 760
ARROW = 22
GAP = 6
TITLE_HEIGHT = 18
BOX_HEIGHT = 32
MAX_BOX_WIDTH = 170
CLIENTS_WIDTH = 64
VIP_WIDTH = 104
CHARACTER_WIDTH = 6.6
SMALL_FONT_GAIN = 1.3
"""How many more characters fit in the font of a box's second line."""
MAX_ROWS = 2
MAX_BROKERS = 8
MAX_PROXIES = 4
PROXY_NAMES = {"haproxy": "HAProxy"}


@dataclass(frozen=True)
class Label:
    name: str
    detail: str = ""


@dataclass(frozen=True)
class Box:
    """A host, the VIP or the clients. ``shown`` is ``label`` shortened to the width of the box."""

    kind: str
    x: float
    y: float
    width: float
    label: Label
    shown: Label
    height: float = BOX_HEIGHT


@dataclass(frozen=True)
class Frame:
    """The outline of the proxies or of the brokers."""

    x: float
    y: float
    width: float
    height: float
    title: str


@dataclass(frozen=True)
class StackDiagram:
    """``arrows`` has the left and right end of each arrow. ``shared_hosts`` run both a broker and a proxy."""

    height: float
    boxes: list[Box]
    frames: list[Frame]
    arrows: list[tuple[float, float]]
    shared_hosts: list[str]
    width: float = WIDTH


@dataclass(frozen=True)
class _Group:
    kind: str
    title: str
    labels: Sequence[Label]
    rows: int

    @property
    def columns(self) -> int:
        return math.ceil(len(self.labels) / self.rows)

    @property
    def height(self) -> float:
        return TITLE_HEIGHT + self.rows * (BOX_HEIGHT + GAP)


def build_stack_diagram(words: Words, layout: StackLayout) -> StackDiagram | None:
    """Return the diagram, or None if the run recorded no broker."""
    if not layout.broker_count:
        return None
    groups = _build_groups(words, layout)
    height = max(group.height for group in groups) + 2

    entries = [("clients", Label(words("diagram_clients")), CLIENTS_WIDTH)]
    if layout.vip:
        entries.append(("vip", Label("VIP", layout.vip), VIP_WIDTH))

    boxes = []
    frames = []
    arrows = []
    x = 1.0
    for kind, label, width in entries:
        boxes.append(_build_box(kind, label, x=x, y=(height - BOX_HEIGHT) / 2, width=width))
        arrows.append((x + width, x + width + ARROW))
        x += width + ARROW

    box_width = _share_width(groups, WIDTH - 1 - x)
    for group in groups:
        frame = _build_frame(group, x=x, y=(height - group.height) / 2, box_width=box_width)
        frames.append(frame)
        boxes += _fill_frame(frame, group, box_width)
        x += frame.width
        if group is not groups[-1]:
            arrows.append((x, x + ARROW))
            x += ARROW

    shared_hosts = [host.name for host in layout.hosts if host.brokers and host.proxies]
    return StackDiagram(height=height, boxes=boxes, frames=frames, arrows=arrows, shared_hosts=shared_hosts)


def _build_groups(words: Words, layout: StackLayout) -> list[_Group]:
    brokers = []
    proxies = []
    programs = []
    for host in layout.hosts:
        brokers += [_label_host(host)] * host.brokers
        proxies += [_label_host(host)] * len(host.proxies)
        programs += [PROXY_NAMES.get(program, program) for program in host.proxies]

    groups = []
    if proxies:
        title = ", ".join(dict.fromkeys(programs))
        groups.append(_Group("proxy", title, _limit(words, proxies, MAX_PROXIES), min(len(proxies), MAX_ROWS)))
    fits_one_row = len(brokers) <= (3 if proxies else 5)
    title = f"RabbitMQ × {len(brokers)}"
    groups.append(_Group("broker", title, _limit(words, brokers, MAX_BROKERS), 1 if fits_one_row else MAX_ROWS))
    return groups


def _label_host(host: StackHost) -> Label:
    return Label(host.name, host.address)


def _limit(words: Words, labels: list[Label], most: int) -> list[Label]:
    """Return at most this many labels. If there are more, the last one counts the rest."""
    if len(labels) <= most:
        return labels
    shown = labels[: most - 1]
    return [*shown, Label(words("note_more", n=len(labels) - len(shown)))]


def _share_width(groups: Sequence[_Group], available: float) -> float:
    columns = sum(group.columns for group in groups)
    spacing = (columns + len(groups)) * GAP + (len(groups) - 1) * ARROW
    return min(MAX_BOX_WIDTH, math.floor((available - spacing) / columns))


def _build_frame(group: _Group, *, x: float, y: float, box_width: float) -> Frame:
    width = group.columns * (box_width + GAP) + GAP
    return Frame(x=x, y=y, width=width, height=group.height, title=_fit(group.title, width))


def _fill_frame(frame: Frame, group: _Group, box_width: float) -> list[Box]:
    boxes = []
    for index, label in enumerate(group.labels):
        row, column = divmod(index, group.columns)
        x = frame.x + GAP + column * (box_width + GAP)
        y = frame.y + TITLE_HEIGHT + row * (BOX_HEIGHT + GAP)
        boxes.append(_build_box(group.kind, label, x=x, y=y, width=box_width))
    return boxes


def _build_box(kind: str, label: Label, *, x: float, y: float, width: float) -> Box:
    name = _fit(label.name, width)
    if name != label.name and not label.name[:1].isdigit():
        name = _fit(sanitise(label.name).partition(".")[0], width)  # the domain tells no hosts apart
    shown = Label(name, _fit(label.detail, width * SMALL_FONT_GAIN))
    return Box(kind=kind, x=x, y=y, width=width, label=label, shown=shown)


def _fit(text: str, width: float) -> str:
    """Mask the text first, because a part of a secret would not be recognised."""
    return shorten(sanitise(text), int((width - GAP) / CHARACTER_WIDTH))
