"""A script of the reference is one of a balancer's files only if another of its files names it."""

import pytest

from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.files.member_files import load_member_files


def configure_check(command):
    return f'vrrp_script check {{\n    script "{command}"\n}}\n'


@pytest.mark.parametrize(
    ("files", "scripts"),
    [
        ({"keepalived.conf": configure_check("killall -0 haproxy")}, []),
        ({"keepalived.conf": configure_check("/etc/keepalived/check_haproxy.sh")}, ["reference/check_haproxy.sh"]),
        (
            {"keepalived.conf": configure_check("/etc/keepalived/a.sh"), "a.sh": '. "$HERE"/check_haproxy.sh'},
            ["mine/a.sh", "reference/check_haproxy.sh"],
        ),
        ({"keepalived.conf": configure_check("killall -0 haproxy"), "helper.sh": "true"}, ["mine/helper.sh"]),
        ({}, ["reference/check_haproxy.sh", "reference/notify.sh"]),
    ],
    ids=["not named", "named by keepalived", "named by a script", "the user's own", "the reference's keepalived.conf"],
)
def test_reference_script_is_collected_only_if_it_is_named(tmp_path, files, scripts):
    user_folder = tmp_path / "mine"
    (user_folder / "lb1").mkdir(parents=True)
    for name, text in files.items():
        (user_folder / name).write_text(text)

    collected = load_member_files(
        [shipped.compose_folder() / "reference", user_folder], "lb1", "balancer", own=user_folder
    )

    assert sorted("/".join(file.origin.parts[-2:]) for file in collected.values() if file.is_script) == scripts
