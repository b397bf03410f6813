"""Replaces the private keys that stay on the servers.

Every certificate is issued again for one new key, with its own names, serial number and dates. Any key file then fits any
certificate, every chain still verifies, and a check of the dates judges the originals.
"""

from __future__ import annotations

import re
import warnings
from functools import cache

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa

KEY_REMOVED = b"@rmqha: private key@"
REDACT = rf"""
if grep -q -e '-----BEGIN .*PRIVATE KEY' "$1"; then
  sed -n '/^-----BEGIN CERTIFICATE-----[[:space:]]*$/,/^-----END /p' "$1"; echo '{KEY_REMOVED.decode()}'
else
  sed -n -e 's/[[:space:]]*$//; /.\{{10\}}/!q' -e 's/[^[:alnum:]]/[&]/g; s/\[^]/\\^/g' \
    -e 's,.*,s/&/rmqha-substitute/g,p; q' "$2" 2>/dev/null | sed -E -f - \
    -e 's/((ERLANG_COOKIE *[=:]|-setcookie|--erlang-cookie)[ =]*\\?["'\'']?)[^ "'\''\\]+/\1rmqha-substitute/g' "$1"
fi
"""
"""Prints a file without its secrets, before it leaves its server. Of a file with a key, only the certificates are kept.

The second argument is the file with the Erlang cookie. One sed turns it into the script of another, so that the cookie is
in no argument and no variable. A short cookie is replaced only where it is assigned, because it may be an ordinary word.
"""
CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[\w\s+/=]*-----END CERTIFICATE-----")
KEY = re.compile(rb"-----BEGIN PRIVATE KEY-----[\w\s+/=]*-----END PRIVATE KEY-----")
KEPT_EXTENSIONS = (x509.BasicConstraints, x509.ExtendedKeyUsage, x509.SubjectAlternativeName)


@cache
def _get_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def substitute(content: bytes) -> bytes:
    pem, pkcs8 = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    key = _get_key().private_bytes(pem, pkcs8, serialization.NoEncryption()).strip() if KEY_REMOVED in content else b""
    return CERTIFICATE.sub(lambda found: _reissue(found[0]), content).replace(KEY_REMOVED, key)


def normalise(content: bytes) -> bytes:
    """Return what a file from a server has in common with its substituted copy."""

    def describe(found: re.Match[bytes]) -> bytes:
        if (one := _load(found[0])) is None:
            return found[0]
        return repr((one.subject, one.issuer, one.not_valid_before_utc, one.not_valid_after_utc)).encode()

    return KEY.sub(KEY_REMOVED, CERTIFICATE.sub(describe, content))


def _load(pem: bytes) -> x509.Certificate | None:
    with warnings.catch_warnings(action="ignore"):  # about old roots in a system's bundle
        try:
            return x509.load_pem_x509_certificate(pem)
        except ValueError:
            return None


def _reissue(pem: bytes) -> bytes:
    if (original := _load(pem)) is None:
        return pem  # the program's own check of the copy reports it
    try:
        key, builder = _get_key(), x509.CertificateBuilder().subject_name(original.subject).issuer_name(original.issuer)
        builder = builder.public_key(key.public_key()).serial_number(abs(original.serial_number) or 1)
        builder = builder.not_valid_before(original.not_valid_before_utc).not_valid_after(original.not_valid_after_utc)
        for extension in (one for one in original.extensions if isinstance(one.value, KEPT_EXTENSIONS)):
            builder = builder.add_extension(extension.value, extension.critical)
        return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).strip()
    except ValueError:
        return pem
