"""What a broker of the copy lacks, and what that does to the result of a run."""

import base64
import re
from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.containers.startup.missing_parts import find_missing_parts
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.report.html import page
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.runs.manifest import DOCUMENT
from pytest_rmqha.results.runs.merge_workers import merge_workers
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE
from tests.support.manifests import manifest, merge, parse, scenario
from tests.support.member_files import make_config_file

RUNNING = '{version,"4.2.5"},\n {running,rabbit},\n {running,rabbitmq_management}'
PLUGIN = {
    "kind": "plugin",
    "name": "my_plugin",
    "version": "4.2.5",
    "location": {"file": "enabled_plugins", "line": 1, "why": "my_plugin does not run in the copy", "fix": "Add it."},
}


def find(answer, name, text):
    node = SimpleNamespace(evaluate=lambda _: f"[{answer}]")
    parts = find_missing_parts(node, [make_config_file(name, text)])
    return [(part.kind, part.subject, part.location.line) for part in parts]


def test_enabled_plugin_that_does_not_run_is_missing_at_its_line():
    parts = find(RUNNING, "enabled_plugins", "[rabbitmq_management,\n my_plugin].")

    assert parts == [("plugin", "my_plugin", 2)]


def test_plugin_that_only_the_image_enables_is_missing_too():
    assert find(RUNNING + ",{enabled,my_plugin}", "rabbitmq.conf", "") == [("plugin", "my_plugin", None)]


def test_broker_that_runs_all_its_plugins_lacks_nothing():
    assert find(RUNNING, "enabled_plugins", "[rabbitmq_management].") == []


def test_named_file_is_missing_but_a_log_folder_is_not_asked_for():
    questions = []
    node = SimpleNamespace(evaluate=lambda question: questions.append(question) or f"[{RUNNING},{{absent,0}}]")
    settings = make_config_file("rabbitmq.conf", "log.dir = /srv/out\nauth_oauth2.signing_keys.a = /etc/key.pem\n")

    (part,) = find_missing_parts(node, [settings])

    assert (part.kind, part.subject, part.location.line) == ("file", "/etc/key.pem", 2)
    assert base64.b64encode(b"/srv/out").decode() not in questions[0]


def test_unreadable_answer_is_not_taken_for_a_complete_copy():
    with pytest.raises(NoVerdict, match="did not say which plugins it runs"):
        find("", "enabled_plugins", "[rabbitmq_management].")


def test_missing_part_makes_a_safe_run_incomplete_and_every_report_names_it(tmp_path):
    assert assess(parse(manifest("a", scenario("test_a"), format=3))).exit_code == SAFE
    run = parse(manifest("a", scenario("test_a"), format=3, missing_parts=[PLUGIN], exit_status=1))

    *summary, final_line = format_summary(assess(run), None, 200)
    page.write(run, tmp_path)

    description = "my_plugin (enabled_plugins:1; RabbitMQ 4.2.5)"
    assert assess(run).exit_code == NO_VERDICT
    assert final_line.startswith("INCOMPLETE: ") and description in final_line
    assert "my_plugin does not run in the copy. Add it." in "\n".join(summary)
    assert description in (tmp_path / DOCUMENT).read_text()


def test_merge_keeps_the_missing_part_of_any_run():
    runs = [manifest("a", scenario("test_a"), format=3), manifest("b", scenario("test_b"), format=3)]
    runs[1]["missing_parts"] = [PLUGIN]

    merged = parse(merge(runs, "both"))
    merged_workers = merge_workers([parse(run) for run in runs])

    assert ([part.subject for part in merged.missing_parts], merged.exit_status) == (["my_plugin"], 1)
    assert [part["name"] for part in merged_workers.facts["missing_parts"]] == ["my_plugin"]


def test_file_with_log_in_its_path_is_missing_like_any_other():
    parts = find(RUNNING + ",{absent,0}", "rabbitmq.conf", "auth_oauth2.signing_keys.a = /etc/log-in/key.pem\n")

    assert parts == [("file", "/etc/log-in/key.pem", 1)]


def list_missing(name, text):
    """Return the paths and lines that are reported for a broker that has no file at all."""

    def evaluate(question):
        paths = re.findall(r'"[^"]+"', question)
        return RUNNING + "".join(f",{{absent,{position}}}" for position in range(len(paths)))

    parts = find_missing_parts(SimpleNamespace(evaluate=evaluate), [make_config_file(name, text)])
    return [(part.subject, part.location.line) for part in parts]


@pytest.mark.parametrize("folder", ["/run/secrets", "/data", "/certs", "/var/lib/rabbitmq", "/etc/log-keys"])
@pytest.mark.parametrize(
    ("name", "template"),
    [
        ("rabbitmq.conf", "\nauth_oauth2.signing_keys.log = PATH"),
        ("rabbitmq.conf", "\ninclude PATH"),
        ("advanced.config", '[{oauth2, [{signing_keys,\n #{<<"a">> => {pem_file, "PATH"}}}]}].'),
        ("advanced.config", '[{rabbit, [{log, [{file, [{file, "/srv/a"}]}]},\n {motd_file, ~"PATH"}]}].'),
        ("advanced.config", '[{rabbitmq_shovel, [{shovels, [{logs,\n [{uris, ["amqps://a?cacertfile=PATH"]}]}]}]}].'),
    ],
)
def test_file_is_missing_in_any_folder(name, template, folder):
    path = f"{folder}/k.pem"

    assert list_missing(name, template.replace("PATH", path)) == [(path, 2)]


@pytest.mark.parametrize(
    "settings",
    [
        "log.file = /data/rabbit.txt",
        "management.http_log_dir = /data/http",
        "tracing.dir = /data/traces",
        "management.path_prefix = /opt/rabbit",
        "prometheus.path = /metrics",
        "web_mqtt.ws_path = /ws",
        "default_vhost = /shop",
        "default_pass = /Zq8Zq8",
        "auth_http.user_path = http://auth/etc/user",
        "cluster_formation.k8s.token_path = /var/run/secrets/token",
        "motd_file = /data/$(UNKNOWN)/motd",
        "motd_file = /data/overridden\nmotd_file = none",
    ],
)
def test_setting_that_names_no_input_is_not_missing(settings):
    assert list_missing("rabbitmq.conf", settings) == []


@pytest.mark.parametrize(
    "application",
    [
        '{ra, [{wal_data_dir, "/srv/wal"}]}',
        '{mnesia, [{dir, "/srv/mnesia"}]}',
        '{rabbit, [{log,\n [{file,\n [{file, "/srv/out.txt"}]}]}]}',
        '{kernel, [{logger, [{handler, default, std, #{config => #{file => "/srv/out.txt"}}}]}]}',
        '{rabbitmq_shovel, [{shovels, [{a, [{destination, [{target_address, <<"/queues/a">>}]}]}]}]}',
        '{oauth2, [{signing_keys, #{<<"a">> => {map, #{<<"value">> => <<"/Zq8Zq8">>}}}}]}',
        '{rabbit, []} % {motd_file, "/data/motd"}\n',
    ],
)
def test_erlang_term_that_names_no_input_is_not_missing(application):
    assert list_missing("advanced.config", f"[{application}].") == []
