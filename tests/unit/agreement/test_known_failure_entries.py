"""Mistakes in the entries of ``known_failures``."""

import pytest

from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.errors import UserInputError

ENTRY = "  - {rule: keepalived.preemption, subject: gw1, owner: ops, reason: later, expires: 2030-01-31}\n"
CAUSE = ENTRY.replace("rule:", "cause:").replace("subject: gw1", "subjects: [balancers]")


@pytest.mark.parametrize(
    ("entries", "message"),
    [
        (ENTRY.replace("ops", "TODO"), "2: owner: got the draft's placeholder"),
        (ENTRY.replace("later", "todo"), "2: reason: got the draft's placeholder"),
        (ENTRY.replace(", expires: 2030-01-31", ""), "no expires"),
        (ENTRY.replace("preemption", "premption"), "write keepalived.preemption"),
        (ENTRY.replace("subject: gw1, ", ""), "got rule; expected rule and subject"),
        (ENTRY.replace("gw1", "gw1, scenario: G8"), "got rule, scenario, subject;"),
        (ENTRY.replace("rule: keepalived.preemption", "scenario: G8"), "got scenario, subject;"),
        (ENTRY * 2, r"3: known failure: got keepalived.preemption \(gw1\) twice"),
        (CAUSE * 2, "3: cause: .* to continue the entry in line 2"),
        (CAUSE.replace("ops", "TODO"), "2: owner: got the draft's placeholder"),
        (CAUSE.replace("ops", "~"), "2: owner: got '~'; expected who is responsible"),
        (CAUSE.replace("cause", "casue"), r"write cause\.$"),
        (CAUSE.replace("balancers", ""), "neither subjects nor effects"),
        (CAUSE.replace("subjects", "subject"), "write subjects"),
        (CAUSE.replace("keepalived.preemption", "G8"), "move them into an effect"),
        (CAUSE.replace("balancers", "{subject: a, at_most: nan}"), "at_most: got 'nan'"),
        (CAUSE.replace("subjects: [balancers]", "effects: [{scenario: G8}]"), "no check"),
        (CAUSE.replace("subjects: [balancers]", "effects: [{scenario: G8, check: a, seconds: }]"), "got nothing"),
        ("  - {cause: keepalived.preemption, subjects: [balancers]}", "no owner, no reason, no expires"),
        ("  - made_for: {brokers: three}", "a whole number"),
    ],
)
def test_mistaken_entry_is_refused(tmp_path, entries, message):
    file = tmp_path / "agreement.yaml"
    file.write_text(f"known_failures:\n{entries}")

    with pytest.raises(UserInputError, match=message):
        read_agreement(file, ["G8"])
