"""Makes certificates with a chosen validity period. Only ``openssl ca`` can set both dates in every OpenSSL version."""

import subprocess
import tempfile
from pathlib import Path

CONFIGURATION = """\
[ca]
default_ca = own
[own]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
policy = names
[names]
commonName = supplied
"""


def make_pem(not_before, not_after, name="bus.test"):
    """Return a self-signed certificate and its key."""
    dates = f"-startdate {not_before:%Y%m%d%H%M%S}Z -enddate {not_after:%Y%m%d%H%M%S}Z"
    commands = (
        f"req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out request -subj /CN={name}",
        f"ca -batch -notext -config ca.cnf -selfsign -keyfile key -in request -out certificate {dates}",
    )
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        for file, text in (("ca.cnf", CONFIGURATION), ("index", ""), ("serial", "10\n")):
            (folder / file).write_text(text)
        for command in commands:
            subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
        return (folder / "certificate").read_bytes() + (folder / "key").read_bytes()
