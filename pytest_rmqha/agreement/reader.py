"""Reads an agreement file. Its mistakes are reported together, as a UserInputError with their lines."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from pytest_rmqha.agreement.digest import compute_agreement_digest
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.formats.yaml_reader import YamlReader
from pytest_rmqha.model.load import Load

MAX_BYTES = 5_000_000  # a draft has up to 200 bytes for each defective queue


def read_agreement(file: Path, scenarios: Collection[str]) -> AgreementTerms:
    """Read an agreement file. ``scenarios`` holds all valid scenario ids."""
    from pytest_rmqha.agreement.model import AgreementFile
    from pytest_rmqha.formats.yaml_models import YamlDocument

    reader = YamlReader(f"agreement {file.name}", MAX_BYTES)
    content = reader.read_bytes(file)
    root = reader.parse(content)
    if root is None:
        expected = ", ".join(AgreementFile.model_fields)
        raise reader.make_error(1, "the file", "nothing", expected, "add an entry, or omit --rmq-agreement")
    agreement = YamlDocument(reader, root).validate(AgreementFile, scenarios=scenarios)
    return agreement.to_terms(compute_agreement_digest(content))


def read_load(file: Path) -> Load | None:
    """Read only the load, for which the scenarios need not be known."""
    from pytest_rmqha.agreement.model import LoadOfAgreementFile
    from pytest_rmqha.formats.yaml_models import YamlDocument

    reader = YamlReader(f"agreement {file.name}", MAX_BYTES)
    agreement = YamlDocument(reader, reader.parse(reader.read_bytes(file))).validate(LoadOfAgreementFile)
    return agreement.load.to_load() if agreement.load else None
