"""Removing the comments of a whole shell script."""

from pytest_rmqha.formats.shell.shell_syntax import strip_script_comments


def test_command_after_a_string_of_several_lines_is_kept():
    commands = "rabbitmqctl set_policy ha '{\n}' && echo 'node #2' && rabbitmqctl join_cluster rabbit@mq1 "

    assert strip_script_comments(commands + "# the seed") == commands


def test_apostrophe_in_a_here_document_does_not_revive_a_comment():
    script = "cat <<END\ndon't\nEND\n# rabbitmqctl reset\nrabbitmq-server"

    assert strip_script_comments(script).split() == ["cat", "<<END", "don't", "END", "rabbitmq-server"]
