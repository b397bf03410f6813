"""The copy generates its Erlang cookie, so the import compares those in the brokers' folders."""

import pytest

from tests.support.inputs.server_folders import write_and_load


def find_odd_cookies(folder, *cookies):
    files = {}
    for number, cookie in enumerate(cookies, 1):
        files[f"mq{number}/etc/rabbitmq/rabbitmq.conf"] = ""
        if cookie:
            files[f"mq{number}/var/lib/rabbitmq/.erlang.cookie"] = cookie
    return write_and_load(folder, files).odd_cookies


def test_cookie_that_differs_from_the_others_is_named_by_its_file(tmp_path):
    odd_cookies = find_odd_cookies(tmp_path, "EXAMPLEONE", "EXAMPLETWO", "EXAMPLEONE")

    assert odd_cookies == {"mq2": tmp_path / "mq2/var/lib/rabbitmq/.erlang.cookie"}


@pytest.mark.parametrize("last", ["EXAMPLEONE\n", ""], ids=["same", "absent"])
def test_cookies_that_agree_are_not_mentioned(last, tmp_path):
    assert find_odd_cookies(tmp_path, "EXAMPLEONE", "EXAMPLEONE", last) == {}
