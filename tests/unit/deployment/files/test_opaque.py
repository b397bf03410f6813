"""Text that is not known to be harmless is masked, and is in no stored digest. Ordinary lines stay readable."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.backends.containers.docker.compose import hash_services
from pytest_rmqha.base.masking.known import clean, learn_environment
from pytest_rmqha.deployment.files.masked_digests import compute_masked_digests
from pytest_rmqha.deployment.files.opaque import mask_quote
from pytest_rmqha.deployment.files.passwords import register_secrets
from pytest_rmqha.formats.config_file import ConfigFile

AGREEMENT = """known_failures:
  - cause: keepalived.notify-command-stops-haproxy
    owner: ops
    reason: planned
    expires: 2099-01-01
    subjects:
      - subject: VIP 198.18.0.100
        value: notify_backup "/usr/bin/curl https://hooks.example/{}; systemctl stop haproxy"
"""


def make_file(name: str, text: str) -> ConfigFile:
    return ConfigFile(name, Path(name), f"/etc/{name}", text.encode(), 0o644)


@pytest.mark.parametrize(
    "line",
    [
        'script "/usr/bin/killall -0 haproxy"',
        'script "/usr/bin/systemctl is-active --quiet edge-proxy.service"',
        'script "/usr/bin/curl -fsS -o /dev/null --max-time 1 http://127.0.0.1:8405/vivo"',
        'script "nc -z -w1 localhost 5672"',
        'script "</dev/tcp/127.0.0.1/5672"',
        'notify_master "/etc/keepalived/notify.sh MASTER" root',
        "option httpchk GET /api/health/checks/local-alarms",
        "http-check send meth GET uri /lb_status ver HTTP/1.1 hdr Host localhost",
        "option httpchk GET /api/aliveness-test/%2F",
        "tcp-check send-binary 414d515000000901",
        "server mq1 mq1:5672 check inter 2s fall 3 on-marked-down shutdown-sessions",
        "tcp-request connection reject if { nbsrv(amqp) lt 2 }",
        "timeout client 3600000",
        "http-check expect status 200,204",
        "use_backend amqps if { ssl_fc }",
        'script "DEBUG=1 probe -z mq1 $PORT"',
        'script "curl http://localhost:15672/api/nodes/rabbit@mq1|grep running"',
        'script "curl http://ops:***@localhost:15672/api/nodes/rabbit@mq1"',
        "mqtt.vhost = orders",
        '"tags": ["billing", "monitoring"], "arguments": {"x-queue-type": "quorum"}',
        "disk_free_limit.absolute = 2000000000",
        "[{kernel, [{net_ticktime, 600}]}].",
    ],
)
def test_ordinary_line_stays_readable(line: str) -> None:
    assert mask_quote(line) == line


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ('notify "/bin/page ops tiger"', 'notify "/bin/page *** ***"'),
        ('script "redis-cli -a 20240229 ping"', 'script "redis-cli -a *** ping"'),
        ('notify "curl https://ntfy.example/tiger"', 'notify "curl https://ntfy.example/***"'),
        ("option httpchk GET /health?k=tiger", "option httpchk GET /health?***"),
        ("dynamic-cookie-key tiger", "dynamic-cookie-key ***"),
        ("tcp-check send-binary 006f7073007469676572", "tcp-check send-binary ***"),
        ("dynamic-cookie-key my_old_cat", "dynamic-cookie-key ***"),
        (r"tcp-check send user\ tiger", r"tcp-check send user\ ***"),
        ('log-format "%ci:%cp Xk29dkq1"', 'log-format "%ci:%cp ***"'),
        ('notify "curl https://eo4x9k2m.hooks.example/"', 'notify "curl https://***.hooks.example/"'),
        ('notify "systemctl stop haproxy;page tiger"', 'notify "systemctl stop *** ***"'),
        ("option httpchk GET /api/health/Xk29dkq1", "option httpchk GET /api/health/***"),
        ('script "probe Admin@123 rabbit@2024"', 'script "probe *** ***"'),
        ('script "probe $ecretX9 rabbitmq_x7k2p"', 'script "probe *** ***"'),
        ('script "probe mode=1 tiger"', 'script "probe mode=1 ***"'),
        ('script "probe amqp://ops:ti/ger@mq1/"', 'script "probe amqp://ops:***@mq1/"'),
        ('script "curl http://ops:ti@ger@mq1/"', 'script "curl http://ops:***@mq1/"'),
        ('script "curl https://ntfy.example#tiger"', 'script "curl https://ntfy.example***"'),
        (r'script "curl https://ntfy.example/api\?k=tiger"', 'script "curl https://ntfy.example/api***"'),
        ("script \"curl 'https://ntfy.example/'tiger\"", 'script "curl \'https://ntfy.example/***"'),
        ("  f3a9c07be1", "  ***"),
        ('"pins": ["tiger", "lion"]', '"pins": ["***", "***"]'),
        (r'"uri": "amqp:\/\/ops:tiger@mq1"', '"uri": "***"'),
        ("plugin.pin = tiger", "plugin.pin = ***"),
        ('[{rabbit,[{heartbeat,0}]},{ldap,[{bind,"tiger"}]}].', '[{rabbit,[{heartbeat,0}]},{ldap,[{bind,"***"}]}].'),
    ],
)
def test_unknown_text_is_masked_once_and_for_all(line: str, shown: str) -> None:
    assert mask_quote(line) == shown
    assert mask_quote(shown) == shown


def test_plain_word_is_masked_in_its_command_and_a_token_anywhere() -> None:
    register_secrets(
        [make_file("keepalived.conf", 'notify "/bin/page failover Xk29dkq1 edge-proxy01"')], ["edge-proxy01"]
    )

    assert clean("12 ? S /bin/page failover Xk29dkq1 edge-proxy01") == "12 ? S /bin/page *** *** ***"
    assert clean("the failover to edge-proxy01 sent Xk29dkq1") == "the failover to edge-proxy01 sent ***"


def test_words_of_a_script_are_not_masked_in_our_own_sentences() -> None:
    register_secrets([make_file("tell.sh", 'logger "the VIP is now here"\nrabbitmqctl enable_feature_flag all\n')])
    advice = "it is now executable; run rabbitmqctl enable_feature_flag all"

    assert clean(advice) == advice
    assert clean('logger "the VIP is now here"') == 'logger "*** VIP is *** ***"'


@pytest.mark.parametrize(
    "line",
    [
        'touch "/var/lib/rabbitmq/mnesia/rabbit@$(hostname)/force_load" 2>/dev/null || true',
        "rm -rf /var/lib/rabbitmq/mnesia/rabbit@$(hostname)",
        'tail "/var/log/rabbitmq/rabbit@`hostname`.log"',
    ],
)
def test_known_path_with_the_host_name_stays_readable(line: str) -> None:
    register_secrets([make_file("start.sh", line)])

    assert clean(line) == line


@pytest.mark.parametrize(
    ("line", "secret"),
    [
        ('touch "/var/lib/rabbitmq/$(hostname)/tiger"', "tiger"),
        ('touch "/var/lib/rabbitmq/rabbit:tiger@$(hostname)/force_load"', "tiger"),
        ('touch "/var/lib/rabbitmq/$(hostname)/4711"', "4711"),
        ('touch "/var/lib/rabbitmq/$(hostname)/$tiger"', "tiger"),
        ('touch "/var/lib/rabbitmq/$(hostname)/#!%&"', "#!%&"),
        ('touch "/var/lib/rabbitmq/$(hostname)/пароль"', "пароль"),
        ('touch "/var/lib/rabbitmq/$(hostname;probe tiger)/force_load"', "tiger"),
        ('probe "amqp://ops:tiger@$(hostname)/"', "tiger"),
        ('probe "ops:tiger@$(hostname)"', "tiger"),
        ('probe --password "/var/lib/$(hostname)"', "/var/lib"),
        ("probe mnesia", "mnesia"),
    ],
)
def test_host_name_reveals_no_secret_beside_it(line: str, secret: str) -> None:
    register_secrets([make_file("start.sh", line)])

    assert secret not in clean(line)


def test_option_after_a_folder_named_password_is_no_secret() -> None:
    learn_environment({}, ["ldap-password-case", "--plan"])

    assert clean("run it without --plan") == "run it without --plan"


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("keepalived.conf", "priority {number}\nauth_pass {secret}\n"),
        ("keepalived.conf", "priority {number} # was {secret}\n"),
        ("haproxy.cfg", "maxconn {number}\ndynamic-cookie-key {secret}\n"),
        ("rabbitmq.conf", "heartbeat = {number}\ndefault_pass = {secret}\ncluster_name = {secret}\n"),
        ("advanced.config", '[{{a, [{{b, {number}}}, {{c, "{secret}"}}]}}].'),
        ("definitions.json", '{{"users": [{{"password_hash": "{secret}"}}], "a": {number}}}'),
        ("check.sh", "sleep {number}\nprobe {secret}\n"),
        ("worker.py", "retry(connect('ops', '{secret}'),times={number})\n"),
        ("logins", "{number} {secret}\n"),
    ],
)
def test_digest_changes_with_a_setting_but_not_with_a_secret(name: str, text: str) -> None:
    def digest(number: int, secret: str) -> dict[str, str]:
        return compute_masked_digests([make_file(name, text.format(number=number, secret=secret))])

    assert digest(1, "tiger") == digest(1, "Xk29dkq1")
    assert digest(1, "tiger") != digest(2, "tiger")


def test_digest_of_services_changes_with_a_setting_but_not_with_a_secret() -> None:
    def digest(image: str, secret: str) -> str:
        service = {"image": image, "environment": {"PIN": secret}, "command": ["register", secret]}
        return hash_services({"services": {"mq": service}})

    assert digest("a", "tiger") == digest("a", "lion")
    assert digest("a", "tiger") != digest("b", "tiger")


def test_exact_digest_of_services_changes_with_masked_text() -> None:
    """It decides whether a kept stack can be reused."""
    tiger, lion = ({"services": {"mq": {"command": ["register", word]}}} for word in ("tiger", "lion"))

    assert hash_services(tiger, is_exact=True) != hash_services(lion, is_exact=True)


def test_stored_entry_with_a_whole_line_equals_the_masked_draft(tmp_path: Path) -> None:
    terms = []
    for path in ("Xk29dkq1", "***"):
        (tmp_path / "agreement.yaml").write_text(AGREEMENT.format(path))
        terms.append(read_agreement(tmp_path / "agreement.yaml", ()))

    stored, drafted = terms
    assert stored.known_failures == drafted.known_failures
    assert stored.sha256 == drafted.sha256
