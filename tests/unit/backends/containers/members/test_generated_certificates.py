"""The generated certificates work for mutual TLS under the strictest verification."""

import contextlib
import ssl

from pytest_rmqha.backends.containers.members.certificate import Certificates, generate_certificates


def make_strict_context(protocol, bundle):
    context = ssl.SSLContext(protocol)
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags = ssl.VERIFY_X509_STRICT | ssl.VERIFY_CRL_CHECK_CHAIN
    context.load_cert_chain(bundle)
    context.load_verify_locations(bundle)
    return context


def test_both_peers_pass_strict_verification_with_revocation_checks(tmp_path):
    bundle = tmp_path / "bundle.pem"
    bundle.write_bytes(b"".join(generate_certificates()))
    to_client = ssl.MemoryBIO()
    to_server = ssl.MemoryBIO()
    client = make_strict_context(ssl.PROTOCOL_TLS_CLIENT, bundle).wrap_bio(
        to_client, to_server, server_hostname="rmqha"
    )
    server = make_strict_context(ssl.PROTOCOL_TLS_SERVER, bundle).wrap_bio(to_server, to_client, server_side=True)

    for peer in [client, server] * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            peer.do_handshake()

    assert client.getpeercert()["subject"] == server.getpeercert()["subject"] == ((("commonName", "rmqha"),),)


def test_bundle_is_generated_without_any_program_and_can_be_read_back(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))

    certificates = generate_certificates.__wrapped__()

    assert Certificates.parse(b"".join(certificates)) == certificates
