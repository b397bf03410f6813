"""Removes private keys and the Erlang cookie from a file on its server, and gives its copy a generated key.

Every certificate is issued again for one new key, with its own names, serial number and dates. Any key file then fits
any certificate, every chain still verifies, and a check of the dates judges the originals.
"""

from __future__ import annotations

import re
import warnings
from functools import cache

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa

KEY_REMOVED = b"@rmqha: private key@"
"""What ``REDACT`` prints in place of a key."""

REDACT = r"""
file=$1
cookie_file=$2

if grep -q -e '-----BEGIN .*PRIVATE KEY' "$file"; then
  sed -n '/^-----BEGIN CERTIFICATE-----[[:space:]]*$/,/-----/p' "$file"
  echo '@rmqha: private key@'
  exit
fi

# The cookie must be in no argument and no variable, so it reaches sed through a pipe, as a rule:
# AB.CDEFGHIJ becomes s/AB[.]CDEFGHIJ/rmqha-substitute/g. One of under ten characters may be an ordinary word.
print_cookie_rule() {
  skip_if_short='s/[[:space:]]*$//; /.\{10\}/!q'
  escape='s/[^[:alnum:]]/[&]/g; s/\[^]/\\^/g'  # a ^ cannot stand alone in brackets, so it gets a backslash
  print_as_rule='s,.*,s/&/rmqha-substitute/g,p; q'
  sed -n -e "$skip_if_short" -e "$escape" -e "$print_as_rule" "$cookie_file" 2>/dev/null
}

# A cookie of any length is replaced where it is assigned, as in RABBITMQ_ERLANG_COOKIE="abc" or -setcookie abc.
quotes=\"\'
backslash='\\'
assignment="(ERLANG_COOKIE *[=:]|-setcookie|--erlang-cookie)[ =]*${backslash}?[${quotes}]?"
value="[^ ${quotes}${backslash}]+"

print_cookie_rule | sed -E -f - -e "s/(${assignment})${value}/\1rmqha-substitute/g" "$file"
"""
"""Prints the file ``$1`` without its secrets, before it leaves its server.

Of a file with a key, only the certificates are kept. In any other, the Erlang cookie from the file ``$2`` is replaced.
"""
CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[\w\s+/=]*-----END CERTIFICATE-----")
"""Matches one certificate in PEM format, from its BEGIN line to its END line."""
KEY = re.compile(rb"-----BEGIN PRIVATE KEY-----[\w\s+/=]*-----END PRIVATE KEY-----")
"""Matches one private key in the PEM format that ``substitute`` writes."""
KEPT_EXTENSIONS = (x509.BasicConstraints, x509.ExtendedKeyUsage, x509.SubjectAlternativeName)


@cache
def _get_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def substitute(content: bytes) -> bytes:
    """Return the content with its certificates issued again, and the generated key in place of each removed one."""
    content = CERTIFICATE.sub(lambda match: _reissue(match[0]), content)
    if KEY_REMOVED not in content:
        return content
    key = _get_key().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return content.replace(KEY_REMOVED, key.strip())


def normalise(content: bytes) -> bytes:
    """Return what a file from a server has in common with its substituted copy."""

    def describe(match: re.Match[bytes]) -> bytes:
        certificate = _load(match[0])
        if certificate is None:
            return match[0]
        names = (certificate.subject, certificate.issuer)
        dates = (certificate.not_valid_before_utc, certificate.not_valid_after_utc)
        return repr(names + dates).encode()

    return KEY.sub(KEY_REMOVED, CERTIFICATE.sub(describe, content))


def _load(pem: bytes) -> x509.Certificate | None:
    with warnings.catch_warnings(action="ignore"):  # about old roots in a system's bundle
        try:
            return x509.load_pem_x509_certificate(pem)
        except ValueError:
            return None


def _reissue(pem: bytes) -> bytes:
    original = _load(pem)
    if original is None:
        return pem  # the program's own check of the copy reports it
    try:
        return _copy_certificate(original).public_bytes(serialization.Encoding.PEM).strip()
    except ValueError:
        return pem


def _copy_certificate(original: x509.Certificate) -> x509.Certificate:
    """Return a certificate like the original, for the generated key and signed with it."""
    key = _get_key()
    serial_number = max(abs(original.serial_number), 1)  # the builder accepts only positive ones
    builder = (
        x509.CertificateBuilder()
        .subject_name(original.subject)
        .issuer_name(original.issuer)
        .public_key(key.public_key())
        .serial_number(serial_number)
        .not_valid_before(original.not_valid_before_utc)
        .not_valid_after(original.not_valid_after_utc)
    )
    for extension in original.extensions:
        if isinstance(extension.value, KEPT_EXTENSIONS):
            builder = builder.add_extension(extension.value, extension.critical)
    return builder.sign(key, hashes.SHA256())
