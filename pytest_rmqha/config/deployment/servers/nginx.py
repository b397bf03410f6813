"""Adapts a server's nginx files to the official image, whose modules and users differ from a distribution's."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

from pytest_rmqha.config.deployment.generated import make_file
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.source.config_file import ConfigFile

_DIRECTIVE = re.compile(rb"#.*|(?<![^\s;])(?:load_module[ \t]+[^\s;]+|user[ \t]+[\w\"' \t-]+)[ \t]*;")
_USERS = re.compile(r"user\s+(?:nginx|www-data|root)\b")
_SHIPPED = re.compile(r"ngx_(?:http|stream)_(js|geoip|xslt|image_filter)(?:_filter)?_module\.so")
"""The image's dynamic modules, with the start of their directives' names. The stream module is built in."""
_INCLUDE = re.compile(r"""#.*|\binclude\s+["']?([^\s;"']+)""")
"""Matches a comment, or ``include conf.d/*.conf``."""
DEFAULT_SITE = "/etc/nginx/conf.d/default.conf"
"""The image's HTTP server on port 80. In a stream block it is a syntax error."""


def blank_default_site(files: Sequence[ConfigFile], notes: Notes) -> list[ConfigFile]:
    """Return an empty file to replace the image's default site, if the server's files would include that."""
    if any(file.target == DEFAULT_SITE for file in files):
        return []
    for file in files:
        for pattern in _INCLUDE.findall(file.text):
            absolute_pattern = posixpath.normpath(posixpath.join("/etc/nginx", pattern))
            if fnmatchcase(DEFAULT_SITE, absolute_pattern):
                notes.substitute(f"The nginx image's {DEFAULT_SITE} is emptied, because your files have none.")
                return [make_file(DEFAULT_SITE, "")]
    return []


def adapt_nginx_files(files: Sequence[ConfigFile], notes: Notes) -> Iterator[ConfigFile]:
    """Yield the files without the directives that stop the image from starting. Each line keeps its number."""
    text = "\n".join(file.text for file in files)

    def adapt(match: re.Match[bytes]) -> bytes:
        directive = match[0].decode(errors="replace")
        if directive.startswith("#") or _USERS.match(directive):
            return match[0]
        if (module := _SHIPPED.search(directive)) and re.search(rf"(?m)^[ \t]*{module[1]}[_ ]", text):
            notes.substitute(f"nginx loads the image's {module[0]}.")
            return f"load_module modules/{module[0]};".encode()
        reason = "has it built in" if re.search("ngx_(?:stream|mail)_module", directive) else "may lack it"
        notes.substitute(f"nginx's files run without '{directive}', because the official image {reason}.")
        return b""

    return (replace(file, content=_DIRECTIVE.sub(adapt, file.content)) for file in files)
