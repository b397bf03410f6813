"""The balancers' programs check the files of ``--new-config`` before a stack starts."""

from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.backends.containers import stack as stack_module
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import read_file
from pytest_rmqha.formats.findings import make_finding
from pytest_rmqha.model.findings.finding import ERROR


def test_error_in_the_new_balancer_files_refuses_the_run(tmp_path, monkeypatch):
    (tmp_path / "haproxy.cfg").write_text("balanse roundrobin\n")
    finding = make_finding(read_file(tmp_path / "haproxy.cfg", ""), 1, "unknown keyword", "haproxy -c", ERROR)
    check_in_images = Mock(return_value=[finding])
    monkeypatch.setattr(stack_module, "preflight", lambda *_, **__: [])
    monkeypatch.setattr(stack_module, "check_in_images", check_in_images)
    stack = MagicMock(imported=None)

    with pytest.raises(UserInputError, match=r"haproxy\.cfg:1.*unknown keyword"):
        stack_module.Stack.run_preflight(stack, Mock(reuse=None, new_config=tmp_path))
    assert stack.upgrade_path.target.files.members in check_in_images.call_args.args
    assert check_in_images.call_args.kwargs == {"roles": ["balancer"]}
