"""Lists and reads files on a host. Private keys and the Erlang cookie are removed before a file leaves it."""

from __future__ import annotations

import base64
import os
import re
import stat
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.servers.collect import substitutes
from pytest_rmqha.servers.ssh.ssh import SshConnection

MAX_FILES = 500
TIME_LIMIT = 120  # seconds for listing or reading a batch of files
BINARY = "-"  # what READ_SCRIPT prints in place of a binary file's text

READ_SCRIPT = r"""
export REDACT="$1" COOKIE_FILE=$(echo ~rabbitmq/.erlang.cookie); shift
find -L "$@" -maxdepth 0 -type f -size -2048k -exec sh -c '
  for file; do
    case $file$(readlink -f "$file") in *erlang?cookie*) continue ;; esac

    # With -I, grep finds nothing in a binary file.
    text=-
    if [ ! -s "$file" ] || grep -Iq "" "$file"; then
      text=+$(sh -ec "$REDACT" sh "$file" "$COOKIE_FILE" | base64 -w0)
    fi

    # Take the later of two times: that of a link, and that of its target.
    changed=$({ stat -c %Z "$file"; stat -Lc %Z "$file"; } | sort -n | tail -n 1)
    echo "$(printf %s "$file" | base64 -w0) $(stat -Lc %a "$file") $changed $text"
  done' sh {} + 2>/dev/null; true
"""
"""Prints a line for each file: its path in Base64, its mode, its time, and "+" with its redacted text in Base64.

A binary file may be a key store, so it stays on its server and has "-" for its text. The time is that of the inode or
of its link, because a file that was moved into place keeps its modification time.

``$1`` is the script that redacts a file, and the paths follow. The Erlang cookie, links to it, and files of 2 MiB or
more are skipped.
"""
LIST_SCRIPT = r"""
IFS=
{ for pattern; do printf '%s\n' "$pattern"; done; cat; } | while read -r pattern; do
  for path in $pattern; do
    if [ -f "$path" ]; then
      printf '%s\n' "$path"
    elif [ -d "$path" ] && [ "$(find "$path/" -maxdepth 3 | head -n 101 | wc -l)" -le 100 ]; then
      find "$path/" -follow -maxdepth 3 -type f
    fi
  done
done 2>/dev/null; true
"""
"""Prints the files that match the patterns in its arguments and its input, and those in small folders. It opens none.

What looks like a path in a file may be a password, so it comes as input, and reaches no program unless it exists.
"""
DETECT_SCRIPTS = r"""
for file; do
  if [ -x "$file" ] && [ "$(head -c 2 "$file")" = '#!' ]; then
    printf '%s\n' "$file"
  else
    case $file in *.sh | *.bash)
      grep -Eq '^[[:space:]]*(function +[[:alnum:]_]+|[[:alnum:]_]+ *\(\))' "$file" && printf '%s\n' "$file"
    esac
  fi
done 2>/dev/null; true
"""
"""Prints the executable scripts and the libraries of shell functions. A file that only sets variables is neither."""
SYSTEM_PATH = re.compile(
    r"""
    /(?: proc | sys | dev                                              # the kernel's files,
       | s?bin | lib\w*                                                # programs and libraries,
       | usr/(?: s?bin | lib\w* | include | share/(?:info|man|doc) )
       | etc/(?:init|rc)\.d                                            # init scripts,
       | var/(?: log | lib/rabbitmq | lib/haproxy )                    # logs and data,
    ) (?:/.*)?                                                         # with all that is below them
    | /etc/(?:ssl|pki) (?: /(?:tls/)? (?:certs|private) )?             # the folders of keys, but not single files
    """,
    re.VERBOSE,
)
"""Matches ``/usr/bin/curl``, a log, or a folder with all of the host's keys. These are neither read nor listed."""
NEVER_READ = re.compile(r"/(?:run|var/run|tmp|root)/.*|/etc/(?:g?shadow|ssh|sudoers).*")
"""Matches ``/root/.my.cnf``. These stay even if a setting names them."""


@dataclass(frozen=True)
class RemoteFile:
    """A file from a host. ``content`` is None if it is binary, and ``changed`` is a Unix time by the host's clock."""

    content: bytes | None
    is_executable: bool = False
    changed: int = 0


class RemoteFileSystem:
    """The files of one host. It remembers what it has asked for, because each request takes a round trip."""

    def __init__(self, ssh: SshConnection) -> None:
        self._ssh = ssh
        self.files: dict[str, RemoteFile] = {}  # what ``fetch`` has read, by path
        self.requested: set[str] = set()  # the paths that ``fetch`` was given, even if they do not exist
        self._examined: set[str] = set()  # the paths that DETECT_SCRIPTS has tested
        self._listings: dict[frozenset[str], list[str]] = {}  # the files for each set of patterns

    def list_matching(self, pattern: str) -> list[str]:
        """Return the files that match a pattern. One from a file's text may be a secret: use ``expand`` for that."""
        return sorted(self._ssh.must(LIST_SCRIPT, pattern).splitlines())

    def expand(self, patterns: Collection[str]) -> list[str]:
        """Return the files on the host that these paths, patterns and folders stand for."""
        absolute = frozenset(os.path.normpath(path) for path in patterns if _is_plain_absolute(path))
        wanted = frozenset(path for path in absolute if not SYSTEM_PATH.fullmatch(path))
        if not wanted:
            return []
        if wanted not in self._listings:
            self._listings[wanted] = self._list_on_host(wanted)
        # A permitted pattern may still match a system file.
        return [path for path in self._listings[wanted] if not SYSTEM_PATH.fullmatch(path)]

    def _list_on_host(self, patterns: Collection[str]) -> list[str]:
        lines = "".join(f"{pattern}\n" for pattern in sorted(patterns))
        result = self._ssh.run("sh", "-c", LIST_SCRIPT, "sh", stdin=lines.encode(), within=TIME_LIMIT)
        listed = result.require(f"{self._ssh}: listing the programs' files").splitlines()
        return [path for path in listed if _is_plain_absolute(path)]

    def detect_new_scripts(self, paths: Collection[str]) -> list[str]:
        """Return the scripts among the files that have not been examined yet."""
        candidates = sorted(path for path in set(paths) - self._examined if not NEVER_READ.fullmatch(path))
        self._examined.update(candidates)
        if not candidates:
            return []
        return self._ssh.must(DETECT_SCRIPTS, *candidates).splitlines()

    def fetch(self, paths: Collection[str]) -> None:
        """Read these files into ``files``. Those that do not exist are skipped."""
        self.requested.update(paths)
        if len(self.requested) > MAX_FILES:
            raise ToolFailed(f"{self._ssh}: the programs' settings name more than {MAX_FILES} files")
        if paths:
            output = self._ssh.must(READ_SCRIPT, substitutes.REDACT, *sorted(paths), within=TIME_LIMIT)
            self.files.update(_parse_files(self._ssh, output.splitlines()))


def _is_plain_absolute(path: str) -> bool:
    return path.startswith("/") and path.isprintable()


def _parse_files(ssh: SshConnection, lines: Sequence[str]) -> Iterator[tuple[str, RemoteFile]]:
    """Yield the path and the file of each line that ``READ_SCRIPT`` has printed."""
    for line in lines:
        try:
            name, mode, changed, text = line.split()
            path = base64.b64decode(name, validate=True).decode()
            content = None if text == BINARY else base64.b64decode(text[1:], validate=True)
            is_executable = bool(int(mode, 8) & stat.S_IXUSR)
            file = RemoteFile(content, is_executable, int(changed))
        except ValueError:
            raise ToolFailed(f"{ssh}: it listed a file whose name or content cannot be read") from None
        if not _is_plain_absolute(path) or ".." in PurePosixPath(path).parts:
            raise ToolFailed(f"{ssh}: {path!r} is not a plain absolute path")
        yield "/" + str(PurePosixPath(path)).lstrip("/"), file
