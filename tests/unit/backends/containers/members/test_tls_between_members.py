"""The certificates of a copy let its members verify each other, whichever of them the folder has."""

import contextlib
import ssl
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.containers.members import member_files
from pytest_rmqha.backends.containers.members.certificate import generate_certificates
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.certificates import find_certificates_without_key, find_missing_certificates
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.importers.common.generated import make_file
from pytest_rmqha.importers.loader import load_deployment
from tests.support.advice import write_files
from tests.support.compositions import make_composition
from tests.support.member_files import make_config_file

CA, CERTIFICATE, KEY = (f"/etc/rabbitmq/tls/{name}" for name in ("ca.pem", "node.pem", "node.key"))
OPTIONS = f'[{{server, [{{cacertfile, "{CA}"}},\n {{certfile, "{CERTIFICATE}"}}, {{keyfile, "{KEY}"}}]}}].\n'
FILES = {
    "hosts": "198.18.9.1 mq1 mq1.bank.example\n198.18.9.2 mq2\n",
    "rabbitmq-env.conf": 'SERVER_ADDITIONAL_ERL_ARGS="-ssl_dist_optfile /etc/rabbitmq/dist.config"',
    "dist.config": OPTIONS,
    "haproxy.cfg": (
        f"listen amqp\n bind :5672\n default-server ssl verify required ca-file {CA}\n"
        " server mq1 mq1:5672 verifyhost one.example\n server mq2 mq2:5672 sni str(two.example)\n"
    ),
}


class Engine(dict):
    def put(self, service, files):
        self.update({(service, file.path): file.content for file in files})

    def holds(self, service, path):
        return (service, path) in self

    def read(self, service, path):
        return self.get((service, path), b"")

    def container(self, _):
        return SimpleNamespace(attrs={"Config": {}})


def issue(name, last_year=2999):
    """Return a certificate of the user, and its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name.from_rfc4514_string(f"CN={name}")
    dates = datetime(2020, 1, 1, tzinfo=UTC), datetime(last_year, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, *dates)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return builder.sign(key, hashes.SHA256()).public_bytes(pem).decode(), private.decode()


def copy_stack(folder, more=None):
    write_files(folder, FILES | (more or {}))
    files = Configuration.of_deployment(load_deployment(folder))
    stack = SimpleNamespace(configuration=files, topology=files.topology, config_files=files.members, engine=Engine())
    stack.tested = stack
    stack.secrets = Secrets()
    stack.images = {"broker": "broker:1"}
    stack.changes_release = False
    stack.composition = make_composition(files.topology)
    stack.upkeep = None
    member_files.copy_files(stack)
    return stack


def connect(stack, client_service, server_service, name, folder):
    bundle = folder / "server.bundle"
    bundle.write_bytes(stack.engine[server_service, CERTIFICATE])
    key = folder / "server.secret"
    key.write_bytes(stack.engine[server_service, KEY])
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_context.load_cert_chain(bundle, key)
    bundle.write_bytes(stack.engine[client_service, CA])
    client_context = ssl.create_default_context(cafile=bundle)

    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(to_client, to_server, server_hostname=name)
    server = server_context.wrap_bio(to_server, to_client, server_side=True)
    for peer in [client, server] * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            peer.do_handshake()
    assert client.getpeercert()


@pytest.mark.slow
@pytest.mark.parametrize("more", [{}, {"tls/ca.pem": issue("ca")[0]}], ids=["nothing", "only the CA"])
def test_members_accept_each_name_of_a_broker(tmp_path, more):
    stack = copy_stack(tmp_path, more)

    for client in stack.config_files:
        for name in ("mq1", "mq1.bank.example", "198.18.9.1", "one.example", "two.example"):
            connect(stack, client, "mq1", name, tmp_path)
        assert member_files.find_changed_files(stack, client) == []


@pytest.mark.slow
def test_certificate_without_its_key_keeps_its_names_also_when_it_is_copied_again(tmp_path):
    stack = copy_stack(tmp_path, {"tls/ca.pem": issue("ca")[0], "tls/node.pem": issue("mq1")[0]})
    generate_certificates.cache_clear()  # as in another process, which reuses the stack
    member_files.copy_files(stack, only=["mq1"])

    connect(stack, "mq2", "mq1", "mq1", tmp_path)
    with pytest.raises(ssl.SSLError, match="Hostname mismatch"):
        connect(stack, "mq1", "mq2", "mq2", tmp_path)
    assert member_files.find_changed_files(stack, "mq1") == []


def test_expired_certificate_stays_expired(tmp_path):
    stack = copy_stack(tmp_path, {"tls/node.pem": issue("mq1", last_year=2021)[0]})

    with pytest.raises(ssl.SSLError, match="expired"):
        connect(stack, "mq2", "mq1", "mq1", tmp_path)


def test_complete_certificates_are_left_alone(tmp_path):
    certificate, key = issue("mq1")
    own = {"tls/ca.pem": issue("another")[0], "tls/node.pem": certificate, "tls/node.key": key}

    stack = copy_stack(tmp_path, own)

    assert [stack.engine["mq1", path].decode() for path in (CA, CERTIFICATE, KEY)] == list(own.values())


@pytest.mark.parametrize(
    ("files", "environment"),
    [
        ({}, {"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": '-ssl_dist_opt server_verify verify_peer client_certfile "/a"'}),
        ({"rabbitmq-env.conf": 'PEM=/a\nCTL_ERL_ARGS="-ssl_dist_opt server_certfile $PEM"'}, {}),
        ({"advanced.config": '[{rabbit, [{ssl_options, [{certs_keys, [#{certfile => "/a"}]}]}]}].'}, {}),
    ],
)
def test_certificate_in_arguments_or_nested_terms_is_missing(files, environment):
    member = [make_config_file(name, text) for name, text in files.items()]

    assert [missing.path for missing in find_missing_certificates(member, (), environment)] == ["/a"]


@pytest.mark.parametrize(
    ("text", "key_paths"),
    [
        ("listen a\n bind :1 ssl crt /a.crt", ["/a.crt.key"]),
        ("global\n ssl-load-extra-del-ext\nlisten a\n bind :1 ssl crt /a.crt", []),
        ("crt-store a\n load crt /a.crt key /b.key", ["/b.key"]),
        ("listen a\n bind :1 ssl ca-file /a.crt ca-verify-file /a.crt", []),
    ],
)
def test_haproxy_certificate_lacks_its_key_unless_haproxy_would_find_it(text, key_paths):
    files = [make_config_file("haproxy.cfg", text), make_file("/a.crt", issue("a")[0]), make_file("/a.key", "key")]

    assert [found.key_path for found in find_certificates_without_key(MemberFiles(files))] == key_paths
