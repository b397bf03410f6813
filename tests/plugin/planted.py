"""Templates of files, variables and options, with a secret planted wherever users commonly keep one."""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

MARK = re.compile(r"@(\??)([\w .-]+)@")
"""Matches ``@name@`` or ``@?name@``, the placeholders for a secret.

``?`` marks a secret that no keyword identifies. No program prints it, but it must still stay out of stored files.
"""

CONFIGURATION: Mapping[str, str] = {
    "rabbitmq.conf": """
default_user = ops
default_pass = @default_pass@
# default_pass was @?an old password in a comment@ until spring
ssl_options.keyfile = /etc/rabbitmq/key.pem
ssl_options.password = @ssl_options.password@
auth_ldap.dn_lookup_bind.password = '@auth_ldap.dn_lookup_bind.password@'
auth_ldap.other_bind.password = @auth_ldap.other_bind.password@
management.oauth_client_secret = @oauth_client_secret@
cluster_formation.consul.acl_token = @acl_token@
config_entry_decoder.passphrase = @decoder.passphrase@
default_users.app.password = encrypted:@encrypted value@
definitions.https.url = https://ops:@definitions.https@@defs.example/d.json?token=@token in a URL@
some_plugin.pin = @?unknown key@
definitions.https.password = @definitions.https.password@
""",
    "advanced.config": """
[{rabbit, [{default_pass, <<"@advanced default_pass@">>}, {password,
    "@advanced password@"}, {ssl_options, [{passphrase, "@advanced passphrase@"}]},
  {config_entry_decoder, [{passphrase, <<"@advanced decoder@">>}]},
  {erlang, [{cookie, '@advanced cookie@'}]}, {x, {encrypted, <<"@advanced encrypted@">>}},
  {ldap, {"cn=x", "@?unnamed term@"}}]}].
""",
    "definitions.json": """{"users": [{"name": "ops", "password": "@user password@", "tags": ""},
 {"name": "app", "password_hash": "@password_hash@", \
"hashing_algorithm": "rabbit_password_hashing_sha256", "tags": ""}],
 "vhosts": [{"name": "/"}],
 "parameters": [{"vhost": "/", "component": "shovel", "name": "s", "value":
   {"src-uri": "amqp://ops:@shovel@@10.0.0.1", "dest-uri": ["amqp://", "amqps://ops:@second shovel@@10.0.0.2/%2f"]}},
  {"vhost": "/", "component": "federation-upstream", "name": "f", \
"value": {"uri": "amqp://ops:@federation@@10.0.0.3"}}]}
""",
    "rabbitmq-env.conf": """
RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-setcookie @setcookie@"
RABBITMQ_DEFAULT_PASS=@env default_pass@
""",
    "enabled_plugins": "% @?comment of enabled_plugins@\n[rabbitmq_management].\n",
    "key.pem": (
        "-----BEGIN PRIVATE KEY-----\n@first line of the key@\n@second line of the key@\n-----END PRIVATE KEY-----\n"
    ),
    "haproxy.cfg": """
global
    setenv MONITOR_PASSWORD @setenv@
    # ask ops, or try @?comment of haproxy.cfg@
userlist people
    user tiger password @userlist password@
    user scott insecure-password @insecure-password@ groups a
mailers us
    mailer smtp1 10.0.0.9:25
backend amqp
    option httpchk GET /api/health HTTP/1.1\\r\\nHost:\\ x\\r\\nX-Auth-Token:\\ @old httpchk@
    http-check send meth GET uri /x hdr Authorization "Basic @http-check send@"
    http-check send meth GET uri /x hdr X-Api-Key @api key@
    server rmq1 198.18.40.40:5672 check
    tcp-check send AUTH\\ @tcp-check send@\\r\\n
    dynamic-cookie-key @?dynamic-cookie-key@
    tcp-check send-binary @?send-binary@
frontend page
    mode http
    http-request deny unless { req.hdr(X-Api-Key) -m str @condition@ }
    bind *:8888
    http-request set-header Authorization "Bearer @set-header@"
    stats auth ops:@stats auth@
""",
    "keepalived.conf": """
global_defs {
    notification_email { ops@example.org }
    smtp_server 10.0.0.9
}
vrrp_script check {
    script "/etc/keepalived/check.sh -p @script -p@"
}
virtual_server 10.0.0.1 3306 {
    real_server 10.0.0.2 3306 { MISC_CHECK { misc_path "mysqladmin -uops -p@misc_path@ ping" } }
}
vrrp_instance one {
    authentication { auth_type PASS auth_pass @auth_pass@ }
    notify "/etc/keepalived/tell.sh --token @notify --token@"
    notify_fault "/usr/bin/curl https://chat.example/@?path of a URL@"
    notify_stop "/etc/keepalived/tell.sh ops @?argument of a script@"
    auth_hmac { key 1 hex:@?auth_hmac@ }
    ! once it was @?comment of keepalived.conf@
}
""",
    "check.sh": """#!/bin/sh
MONITOR_PASS="@variable of a script@"
curl -fsu monitor:@curl -u@ http://127.0.0.1/ || echo @?bare word of a script@ | other-check
""",
    "tell.sh": "#!/bin/sh\ncurl -H 'Authorization: Bearer @curl -H@' https://chat.example\n",
    ".erlang.cookie": "@?.erlang.cookie@",
}
COMPOSE = """
    environment:
      RABBITMQ_DEFAULT_PASS: @compose environment@
      RABBITMQ_ERLANG_COOKIE: "@compose cookie@"
      URL: amqp://ops:@URL in compose environment@@rmq1
      FROM_DOTENV: ${{SHOP_PASSWORD}}
    env_file: [service.env]
    hostname: rmq1"""
BESIDE: Mapping[str, str] = {".env": "SHOP_PASSWORD=@.env@\n", "service.env": "API_TOKEN=@env_file@\n"}
VARIABLES: Mapping[str, str] = {
    "PYTEST_ADDOPTS": "--shop-url=https://ci:@PYTEST_ADDOPTS@@shop.example",
    "RMQ_REGISTRY": "ci:@RMQ_REGISTRY@@registry.example/mirror",
    "DEPLOY_TOKEN": "@variable of the environment@",
}
OPTIONS = ("--shop-password=@option@", "--shop-password", "@option and value@")


def plant(text: str, planted: dict[str, str]) -> str:
    """Replace each placeholder with a random secret, and record that in ``planted`` under the placeholder's name."""

    def make_secret(mark: re.Match[str]) -> str:
        name = mark[1] + mark[2]
        return planted.setdefault(name, f"S{secrets.token_hex(5)}&{secrets.token_hex(5)}z")

    return MARK.sub(make_secret, text)


def write_stack(folder: Path, planted: dict[str, str], compose: str) -> None:
    """Write the configuration to ``theirs/``, and beside it ``compose.yaml`` and its environment files."""
    (folder / "theirs").mkdir(exist_ok=True)
    for name, text in CONFIGURATION.items():
        (folder / "theirs" / name).write_text(plant(text, planted).removeprefix("\n"))
    for name, text in BESIDE.items():
        (folder / name).write_text(plant(text, planted))
    service_settings = plant(COMPOSE, planted).replace("{{", "{").replace("}}", "}")
    (folder / "compose.yaml").write_text(compose.replace("\n    hostname: rmq1", service_settings, 1))


def find_leaks(text: str, planted: Mapping[str, str], spellings: Callable[[str], Mapping[str, str]]) -> Iterator[str]:
    """Yield the name and encoding of each planted secret that occurs in the text."""
    for name, secret in planted.items():
        for encoding, spelling in spellings(secret).items():
            if spelling in text:
                yield f"{name} ({encoding})"
