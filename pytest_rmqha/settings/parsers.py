"""Parsers for option values. Each takes the text and a base folder, and raises ``BadValue`` if the text is invalid.

Like ``int``, a parser is named after what it returns. None means that the option is not set.
Relative paths start from the base: the invocation folder, or the folder of the ini file for ini values.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.files.folder import find_unused_files, list_config_files
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.formats.config_file import BALANCER_TARGETS, BROKER_TARGETS
from pytest_rmqha.formats.quantities import parse_seconds
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.releases.series import normalise_version, remove_patch

EXPECTED_RUN = "the name of a run in the reports folder, or the path of a run's folder, with its manifest.json"
MAX_SHARDS = 99
MAX_FACTOR = 100
MAX_MINUTES = 7 * 24 * 60
CONFIG_FILES = (*BROKER_TARGETS, *BALANCER_TARGETS)
MIN_NAME_SIMILARITY = 0.6

SEED = re.compile(r"\d{1,18}")  # 1234567
MEANT_AS_VERSION = re.compile(r"v?\d+([.,][^:/]*)?|latest", re.IGNORECASE)  # 4, 4,3 or 4.2-management, but no image
VERSION_SEPARATOR = re.compile(r"[.,;_ -]+")  # the comma of 4,3
IMAGE_REFERENCE = re.compile(r"[a-z0-9][\w.:/-]*(@sha256:[0-9a-f]{64})?")  # rabbitmq:3.13-management
REGISTRY_PREFIX = re.compile(r"[a-z0-9][\w.:/-]*")  # registry.example.org:5000/mirror
KEPT_RUN_NAME = re.compile(r"[a-z0-9][a-z0-9-]*")  # run-1
RUN_FOLDER_NAME = re.compile(r"[\w.-]+")  # Release_1.2
SHARD_OF_COUNT = re.compile(r"(?P<index>\d{1,3})/(?P<count>\d{1,3})")  # 2/3

Reader = Callable[[str, Path], object]


class BadValue(Exception):
    """An invalid value. The caller adds the option and the value to make a UserInputError."""

    def __init__(self, allowed: str, remedy: str) -> None:
        super().__init__(allowed, remedy)
        self.allowed = allowed
        self.remedy = remedy


def parse_value(reader: Callable[[str, Path], str | None], what: str, text: str | None) -> str | None:
    """Parse a command's value in the same way as the equivalent pytest option."""
    try:
        return reader((text or "").strip(), Path.cwd())
    except BadValue as error:
        raise UserInputError(what, text, error.allowed, error.remedy) from None


def _resolve(text: str, base: Path) -> Path:
    return (base / Path(text).expanduser()).resolve()


def _describe_missing_folder(path: Path) -> str:
    problem = "is a file" if path.exists() else "does not exist"
    return f"{path} {problem}: correct the path"


def one_of(*choices: str) -> Reader:
    """Return a parser that accepts only these texts."""

    def read(text: str, _base: Path) -> str:
        if text not in choices:
            remedy = suggest(text, choices, f"use one of these, e.g. {choices[0]}")
            raise BadValue("one of " + ", ".join(choices), remedy)
        return text

    return read


def one_of_or_none(*choices: str) -> Reader:
    """Return a parser that accepts these texts, and reads an empty one as None."""
    read = one_of(*choices)
    return lambda text, base: read(text, base) if text else None


def flag(text: str, _base: Path) -> bool:
    if text.lower() in ("1", "true", "yes", "on"):
        return True
    if text.lower() in ("0", "false", "no", "off", ""):
        return False
    raise BadValue("1 or 0 (true, yes, on or false, no, off)", "use 1 or 0")


def integer(text: str, _base: Path) -> int:
    if not SEED.fullmatch(text):
        raise BadValue("a non-negative integer", "copy the seed from the header of the run to repeat")
    return int(text)


def _parse_number(text: str) -> float | None:
    try:
        return float(text)
    except ValueError:
        return None


def factor(text: str, _base: Path) -> float:
    value = _parse_number(text)
    if value is None or not 0 < value <= MAX_FACTOR:
        remedy = "use 1 for the standard time limits, or 2 on a machine half as fast"
        raise BadValue(f"a number above 0, up to {MAX_FACTOR}", remedy)
    return value


def minutes(text: str, _base: Path) -> float | None:
    """Return the minutes of a plain number, or of a duration with a unit such as ``2h``."""
    if not text:
        return None
    value = _parse_number(text)
    if value is None and text[-1].isalpha():
        seconds = parse_seconds(text)
        value = seconds / 60 if seconds else None
    if value is None or not 0 < value <= MAX_MINUTES:
        allowed = f"a number of minutes above 0, up to {MAX_MINUTES} (a week)"
        raise BadValue(allowed, "write e.g. 90 or 2h, or omit the option")
    return value


def topology(text: str, base: Path) -> str:
    """Return a shipped name unchanged, or the absolute path of a Compose file."""
    known = shipped.topologies()
    if text in known:
        return text
    allowed = f"{', '.join(known)}, or the path of a Compose file"
    if "/" in text or text.endswith((".yaml", ".yml")):
        file = base / Path(text).expanduser()
        if not file.is_file():
            raise BadValue(allowed, f"there is no file {file}")
        return str(file.resolve())
    raise BadValue(allowed, suggest(text, known, f"name one of these, or write a path as ./{text}.yaml"))


def image(text: str, _base: Path) -> str | None:
    if text and not IMAGE_REFERENCE.fullmatch(text):
        raise BadValue("an image reference such as rabbitmq:3.13-management", "remove spaces and capital letters")
    return text or None


def series_or_newer(*series: str) -> Reader:
    """Return a parser that accepts a known release series, or one that is newer than all of them.

    Like the parsers below, it reads ``v4.3`` and ``4.3.x`` as ``4.3``, and keeps the patch number of ``4.3.6``.
    """

    def read(text: str, _base: Path) -> str:
        version = normalise_version(text)
        if _is_listed_or_newer(version, series):
            return version
        remedy = suggest_series(text, series, f"use one of these, e.g. {series[-1]}")
        raise BadValue("one of " + ", ".join(series), remedy)

    return read


def _is_listed_or_newer(version: str, series: Sequence[str]) -> bool:
    return remove_patch(version) in series or parse_version(version) > parse_version(series[-1])


def _correct_separators(text: str, series: Sequence[str]) -> str | None:
    """Return the version that a text such as ``4,3`` or ``4-3`` stands for, if it is of one of these series."""
    version = normalise_version(VERSION_SEPARATOR.sub(".", text))
    return version if remove_patch(version) in series else None


def suggest_series(text: str, series: Sequence[str], otherwise: str) -> str:
    """Return a remedy that names the release series which the user has probably meant."""
    if version := _correct_separators(text, series):
        return f"write {version}"
    if f"{text}0" in series:
        return f"write {text}0, in quotes if it is in a YAML or TOML file, where it would be read as the number {text}"
    return suggest(text, series, otherwise)


def series_or_image(*series: str) -> Reader:
    """Return a parser that accepts a release series or an image reference."""

    def read(text: str, base: Path) -> str | None:
        version = normalise_version(text)
        if _is_listed_or_newer(version, series):
            return version
        if MEANT_AS_VERSION.fullmatch(text) or _correct_separators(text, series):
            remedy = suggest_series(text, series, "name one of them, or an image such as rabbitmq:4.2-management")
            raise BadValue(f"one of the series {', '.join(series)}, or an image", remedy)
        return image(text, base)

    return read


def series_or_images(*series: str) -> Reader:
    """Return a parser that accepts release series and image references, separated by commas."""
    read_one = series_or_image(*series)

    def read(text: str, base: Path) -> str | None:
        if not text:
            return None
        names = [name.strip() for name in text.split(",")]
        allowed = "release series or images, separated by commas"
        if not all(names):
            raise BadValue(allowed, "remove the empty entry")
        for major, minor in pairwise(names):
            if f"{major}.{minor}" in series:
                raise BadValue(allowed, f"write {major}.{minor} instead of {major},{minor}")
        return ",".join(str(read_one(name, base)) for name in names)

    return read


def registry(text: str, _base: Path) -> str | None:
    if text and ("://" in text or not REGISTRY_PREFIX.fullmatch(text)):
        raise BadValue("a registry prefix such as registry.example.org/mirror", "remove https:// and spaces")
    return text.rstrip("/") or None


def run_name(text: str, _base: Path) -> str | None:
    if text and not KEPT_RUN_NAME.fullmatch(text):
        raise BadValue(
            "the name of a kept run (lower-case letters, digits, hyphens)", "copy it from the output of that run"
        )
    return text or None


def folder(text: str, base: Path) -> Path:
    """Return an output folder, which need not exist yet."""
    directory = _resolve(text, base)
    if directory.exists() and not directory.is_dir():
        raise BadValue("a folder", f"{directory} is a file: choose another path")
    return directory


def configuration(text: str, base: Path) -> Path | None:
    """Return a configuration folder that has at least one file that the run uses, and none that it would ignore."""
    if not text:
        return None
    directory = _resolve(text, base)
    allowed = (
        f"a readable folder with {', '.join(CONFIG_FILES)}, scripts (*.sh) or files that these refer to, "
        "at the top level or in one subfolder per member"
    )
    if not directory.is_dir():
        raise BadValue(allowed, _describe_missing_folder(directory))

    try:
        files = list_config_files(directory)
        unused = find_unused_files(directory)
    except OSError as error:
        raise BadValue(allowed, f"make it readable: {error.filename}: {error.strerror}") from None
    except UserInputError as error:
        if str(directory) in str(error.got):  # the path says enough
            raise BadValue(allowed, f"{error.remedy}: {error.got}") from None
        reason = f"{error.what}: got {error.got}; expected {error.allowed}"
        raise BadValue(allowed, f"{error.remedy} ({reason})") from None

    if misnamed := select_misnamed(unused):
        raise BadValue(allowed, _describe_unused(misnamed[0], len(unused), directory))
    if set(files).issubset(unused):
        raise BadValue(allowed, f"{directory} contains none of these files: give the folder that does")
    if unused:
        raise BadValue(allowed, _describe_unused(unused[0], len(unused), directory))
    return directory


def select_misnamed(unused_files: Sequence[Path]) -> list[Path]:
    """Return the files whose names resemble those of the programs' own files."""
    return [path for path in unused_files if _guess_standard_name(path)]


def _describe_unused(example: Path, unused_count: int, directory: Path) -> str:
    names = str(example.relative_to(directory))
    if unused_count > 1:
        names += f" and {unused_count - 1} more"
    return f"no program reads {names}, so it would not be tested: {_suggest_for_unused(example)}"


def _guess_standard_name(path: Path) -> str | None:
    """Return the standard name that a file resembles (rabbitmq.conf.txt, HAProxy.cfg, haproxy.cfg.j2), if any."""
    matches = difflib.get_close_matches(path.name.lower(), CONFIG_FILES, n=1, cutoff=MIN_NAME_SIMILARITY)
    return matches[0] if matches else None


def _suggest_for_unused(path: Path) -> str:
    """Suggest what to do with an unused file. If the standard file exists too, this one is probably a backup."""
    standard = _guess_standard_name(path)
    if not standard:
        return (
            "rename it, refer to it by its absolute path from a file that is read, "
            "put it in a folder that such a file includes, or move it out"
        )
    if standard in {other.name for other in path.parent.iterdir()}:
        return f"{standard} exists in the same folder, so move this file out"
    return f"write {standard}"


def deployment(text: str, base: Path) -> Path | None:
    """Return an existing folder or Compose file.

    It is imported later, so that all its problems are reported together.
    """
    if not text:
        return None
    path = _resolve(text, base)
    if not path.exists():
        raise BadValue("a folder with a Compose project or with files from servers", _describe_missing_folder(path))
    return path


def _existing_file(expected: str) -> Reader:
    """Return a reader that checks only the path.

    The file is parsed later, once the topology and scenario ids are known.
    """

    def read(text: str, base: Path) -> Path | None:
        if not text:
            return None
        file = _resolve(text, base)
        if not file.is_file():
            problem = "is a folder" if file.is_dir() else "does not exist"
            raise BadValue(expected, f"{file} {problem}: correct the path, or omit the option")
        return file

    return read


application = _existing_file("a Compose file")
alerts = _existing_file("a Prometheus rule file")
agreement = _existing_file("the path of an agreement (YAML)")
schedule = _existing_file("the path of a schedule (YAML)")


def deployed(text: str, base: Path) -> Path | None:
    """Return an existing folder. Its contents are not validated, because the change under test may fix them."""
    if not text:
        return None
    directory = _resolve(text, base)
    if not directory.is_dir():
        raise BadValue("the folder with the currently deployed configuration", _describe_missing_folder(directory))
    return directory


def read_run(text: str, base: Path) -> str | None:
    """Return the name of a run unchanged, or the absolute path of its folder."""
    if not text:
        return None
    if "/" in text or text == "..":
        return str(_resolve(text, base))
    if not RUN_FOLDER_NAME.fullmatch(text):
        raise BadValue(EXPECTED_RUN, "copy the name from the reports folder")
    return text


@dataclass(frozen=True)
class ShardSelection:
    """Shard ``index`` of ``count``, numbered from 1."""

    index: int
    count: int

    def __str__(self) -> str:
        return f"{self.index}/{self.count}"


def read_shard(text: str, _base: Path) -> ShardSelection | None:
    if not text:
        return None
    if match := SHARD_OF_COUNT.fullmatch(text):
        shard = ShardSelection(int(match["index"]), int(match["count"]))
        if 1 <= shard.index <= shard.count <= MAX_SHARDS:
            return shard
    raise BadValue(f"I/N with I from 1 to N, and N up to {MAX_SHARDS}", "write e.g. 1/3 for the first of three shards")


def ssh_config(text: str, base: Path) -> Path | None:
    if not text:
        return None
    path = _resolve(text, base)
    if not path.is_file():
        raise BadValue("an existing file in the format of ssh_config", "correct the path")
    return path
