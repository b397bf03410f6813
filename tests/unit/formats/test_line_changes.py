"""The copy of a file differs only in its changed lines, and knows the user's line for each of its own."""

from dataclasses import replace

from pytest_rmqha.formats.line_changes import LineChange, apply_changes
from tests.support.member_files import make_config_file

FILE = make_config_file("haproxy.cfg", "one\ntwo\nthree\nfour\n")


def test_lines_of_the_copy_lead_back_to_those_of_the_user():
    (copy,) = apply_changes([FILE], [LineChange(FILE, 1, ()), LineChange(FILE, 3, ("3a", "3b"))])

    assert copy.content == b"two\n3a\n3b\nfour\n"
    assert [copy.find_part(line) for line in (1, 2, 3, 4)] == [(FILE, 2), (FILE, 3), (FILE, 3), (FILE, 4)]
    assert copy.find_part(0) == copy.find_part(5) == (FILE, 0)


def test_other_lines_keep_their_encoding_and_their_line_ends():
    file = replace(FILE, content=b"# caf\xe9\r\nquiet\r\nlast", mode=0o600)

    (copy,) = apply_changes([file], [LineChange(file, 2, ())])

    assert (copy.content, copy.mode, copy.target) == (b"# caf\xe9\r\nlast", 0o600, FILE.target)


def test_later_change_of_a_line_wins():
    (copy,) = apply_changes([FILE], [LineChange(FILE, 2, ("first",)), LineChange(FILE, 2, ("second",))])

    assert copy.content == b"one\nsecond\nthree\nfour\n"


def test_file_without_changes_is_passed_on_as_it_is():
    other = make_config_file("keepalived.conf", FILE.text)

    assert apply_changes([other, FILE], [LineChange(FILE, 1, ())])[0] is other
