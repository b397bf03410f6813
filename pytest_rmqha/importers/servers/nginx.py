"""Adapts a server's nginx files to the official image, whose modules and users differ from a distribution's."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.common.generated import make_file
from pytest_rmqha.importers.notes import Notes

_DIRECTIVE = re.compile(
    rb"#.*"  # a comment, which is consumed so that nothing in it matches
    rb"|(?<![^\s;])"  # or, at the start of a word:
    rb"(?:load_module[ \t]+[^\s;]+"  # load_module PATH
    rb"|user[ \t]+[\w\"' \t-]+)"  # user NAME [GROUP]
    rb"[ \t]*;"
)
"""Matches ``load_module modules/ngx_stream_module.so;`` or ``user http;``, which depend on the distribution."""
_USER_OF_IMAGE = re.compile(r"user\s+(?:nginx|www-data|root)\b")
"""Matches ``user www-data``. These users also exist in the image."""
_DYNAMIC_MODULE = re.compile(r"ngx_(?:http|stream)_(?P<prefix>js|geoip|xslt|image_filter)(?:_filter)?_module\.so")
"""Matches ``ngx_stream_js_module.so``, which the image can load. The names of its directives start with ``prefix``."""
_BUILT_IN_MODULE = re.compile("ngx_(?:stream|mail)_module")
"""Matches ``ngx_stream_module``, which distributions load dynamically, but the image has built in."""
_INCLUDE = re.compile(r"""#.*|\binclude\s+["']?([^\s;"']+)""")
"""Captures the pattern in ``include conf.d/*.conf``. A comment matches with an empty group, so that it is skipped."""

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


def adapt_nginx_files(files: Sequence[ConfigFile], notes: Notes) -> list[ConfigFile]:
    """Return the files without the directives that stop the image from starting. Each line keeps its number."""
    configuration = "\n".join(file.text for file in files)

    def adapt(match: re.Match[bytes]) -> bytes:
        return _adapt_directive(match[0], configuration, notes)

    return [replace(file, content=_DIRECTIVE.sub(adapt, file.content)) for file in files]


def _adapt_directive(original: bytes, configuration: str, notes: Notes) -> bytes:
    """Return the directive unchanged, with the path of the image's module, or empty."""
    directive = original.decode(errors="replace")
    if directive.startswith("#") or _USER_OF_IMAGE.match(directive):
        return original

    module = _DYNAMIC_MODULE.search(directive)
    if module and _has_directive(configuration, module["prefix"]):
        file_name = module[0]
        notes.substitute(f"nginx loads the image's {file_name}.")
        return f"load_module modules/{file_name};".encode()

    reason = "has it built in" if _BUILT_IN_MODULE.search(directive) else "may lack it"
    notes.substitute(f"nginx's files run without '{directive}', because the official image {reason}.")
    return b""


def _has_directive(configuration: str, prefix: str) -> bool:
    directive_start = rf"^[ \t]*{prefix}[_ ]"  # js_import, for the prefix js
    return re.search(directive_start, configuration, re.MULTILINE) is not None
