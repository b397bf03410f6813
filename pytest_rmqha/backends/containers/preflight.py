"""Runs each program's own configuration check on each member's files, before the stack starts.

Each check runs in a short-lived container that mirrors the member, with placeholder secrets. Identical members are
checked once.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pytest_rmqha.backends.containers.adapters import endpoint
from pytest_rmqha.backends.containers.adapters.archives import FileToPut
from pytest_rmqha.backends.containers.adapters.engine import ENGINE_ERRORS
from pytest_rmqha.backends.containers.member_setup import Member, PreflightContainer, hosts_file
from pytest_rmqha.config.keepalived.parser import read as read_keepalived
from pytest_rmqha.config.lint.checker_output import parse_broker_output, parse_haproxy_output, parse_keepalived_output
from pytest_rmqha.config.lint.consistency import check_stack
from pytest_rmqha.config.lint.image_files import check_file_limit, check_paths, check_shebangs, parse_shell_output
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.source.config_file import BALANCER_TARGETS, ConfigFile, build_drop_in_options, find_file
from pytest_rmqha.config.source.findings import UNCHECKED, Finding
from pytest_rmqha.config.source.references import find_required_paths
from pytest_rmqha.topology import HAPROXY, Topology
from pytest_rmqha.waiting import truncate

MARK = "@@rmqha"
"""This prefixes the script's own output: ``MARK begin NAME``, ``MARK end NAME CODE``, or a tab-separated row."""
CHECKS: Mapping[str, tuple[str, ...]] = {
    "broker": ("paths", "scripts", "broker"),
    "balancer": ("paths", "scripts", "files", "haproxy", "keepalived"),
}
PLACEHOLDER_SECRETS = (
    FileToPut("/etc/keepalived/auth_pass.conf", b"auth_pass preflig\n", 0o600),
    FileToPut(
        "/etc/default/haproxy", b"STATS_USER=stats\nSTATS_PASSWORD=preflight\nBROKER_CHECK=cHJlZmxpZ2h0\n", 0o600
    ),
)


def preflight(
    topology: Topology,
    images: Mapping[str, str],
    files: Mapping[str, Files],
    labels: Mapping[str, str],
    line: str,
    client: Any = None,
    imported: ConfigFile | None = None,
) -> list[Finding]:
    """Return the findings for all members. A check that cannot run yields a "not checked" finding, not an error.

    ``files`` is keyed by service and ``images`` by role, or by service for a built image. ``imported`` is imported once the cluster has formed.
    """
    client = client or endpoint.connect(timeout=60)
    hosts = hosts_file(topology, files)
    found: list[Finding] = []
    seen: set[object] = set()
    for role, members in (("broker", topology.brokers), ("balancer", topology.balancers)):
        for member in members:
            own_files = files[member.service]
            if getattr(member, "program", HAPROXY) != HAPROXY:
                continue
            if (key := _identity(role, member, own_files)) in seen:
                continue
            seen.add(key)
            address = f"{member.address}/{topology.subnet.partition('/')[2]}"
            known = hosts + "".join(f"{ip} {name}\n" for name, ip in member.hosts)
            interface = next(host.interface for host in topology.hosts if host.address == member.address)
            variables = {"RMQHA_ADDRESS": address, "RMQHA_INTERFACE": interface, "RMQHA_HOSTS": known}
            container = PreflightContainer(client, member, images.get(member.service, images[role]), labels, variables)
            try:
                output, certificates = container.run(script(role, own_files), list_files(role, own_files), own_files)
            except ENGINE_ERRORS as error:
                found.append(
                    Finding(member.service, 0, UNCHECKED, f"Docker failed: {truncate(str(error), 300)}", "docker")
                )
            else:
                found += [*read(role, member.service, output, own_files), *(one.finding for one in certificates)]
    return [*dict.fromkeys(found), *check_stack(topology, files, line, imported)]


def _identity(role: str, member: Member, files: Files) -> object:
    """Return a key that is equal for two members whose checks would give the same result."""
    # keepalived compares ``@host`` with the host name, and other files may use it as a variable.
    active_lines = tuple(line.text for line in read_keepalived(files, member.hostname.partition(".")[0]).lines)
    host = member.hostname if any(b"HOSTNAME" in file.content for file in files) else ""
    digests = tuple(sorted((f.target, f.mode, f.sha256, str(f.origin)) for f in files))
    return (
        role,
        getattr(member, "nofile", None),
        host,
        member.environment,
        member.mounts,
        member.hosts,
        active_lines,
        digests,
    )


def read(role: str, member: str, output: str, files: Files) -> list[Finding]:
    """Parse the script's output into findings, located in the user's files rather than in the container."""
    parts, found = sections(output), list[Finding]()
    for name in CHECKS[role]:
        if name == "keepalived" and find_file(files, "keepalived.conf") is None:
            continue
        code, text = parts.get(name, (None, ""))
        rows = [line.split("\t")[1:] for line in text.splitlines() if line.startswith(f"{MARK}\t")]
        if code is None or code >= 126 or (name == "broker" and code != 0):
            last = text.strip().splitlines()[-1:] or ["no output"]
            outcome = "did not finish" if code is None else f"exited with code {code}"
            found.append(Finding(member, 0, UNCHECKED, f"the {name} check {outcome}: {truncate(last[0], 200)}", name))
        if code is None or name == "paths":
            found += check_paths(files, {row[1]: row[0] for row in rows if len(row) == 2})
        elif name == "scripts":
            found += parse_shell_output(text) + check_shebangs(files)
        elif name == "files":
            found += check_file_limit(text.strip(), files)
        elif name == "broker":
            found += parse_broker_output(rows, files)
        elif code < 126:
            version = parts.get("version", (0, ""))[1]
            found += (
                parse_haproxy_output(code, text) if name == "haproxy" else parse_keepalived_output(code, text, version)
            )
    places = {f.target: f for f in files}
    return [_relocate(finding, places) for finding in found]


def _relocate(finding: Finding, places: Mapping[str, ConfigFile]) -> Finding:
    ending = f"/{finding.file.lstrip('/')}"  # keepalived may name an included file by a relative path
    by_suffix = (file for path, file in places.items() if finding.line and path.endswith(ending))
    file = places.get(finding.file) or next(by_suffix, None)
    return finding if file is None else replace(finding, file=str(file.origin))


def script(role: str, files: Files) -> str:
    """Return the shell script for a role. It fills in /etc/hosts, because HAProxy resolves names while parsing."""
    wanted = " ".join(shlex.quote(path) for path in dict.fromkeys(path for _, _, path in find_required_paths(files)))
    functions = f'look() {{ for at in {wanted}; do if [ ! -e "$at" ]; then printf "@@rmqha\\tabsent\\t%s\\n" "$at"; '
    functions += 'elif [ ! -x "$at" ]; then printf "@@rmqha\\tplain\\t%s\\n" "$at"; fi; done; }\n'
    scripts = " ".join(shlex.quote(file.target) for file in files if file.content.startswith(b"#!"))
    functions += f'parse() {{ for at in {scripts}; do case "$(head -n1 "$at")" in */bash*|*\\ bash*) bash -n "$at";; '
    functions += '*/sh|*/sh\\ *|*/dash*|*\\ sh) sh -n "$at";; esac; done; true; }\n'
    known = 'printf "%s" "$RMQHA_HOSTS" >> /etc/hosts 2>/dev/null\n'
    main = find_file(files, "haproxy.cfg")
    known += f"config={shlex.quote(main.target if main else BALANCER_TARGETS['haproxy.cfg'])}\n"
    known += f"further='{' '.join(build_drop_in_options(files))}'\n"
    return (
        STEP + known + functions + "step paths look\nstep scripts parse\n" + (BROKER if role == "broker" else BALANCER)
    )


def list_files(role: str, files: Files) -> list[FileToPut]:
    """Return the files to copy into the container. The member's own come last, so they replace placeholders."""
    support = (
        [FileToPut("/run/rmqha/preflight.escript", ESCRIPT.encode(), 0o755)]
        if role == "broker"
        else [*PLACEHOLDER_SECRETS]
    )
    return [*support, *(FileToPut(f.target, f.content, f.mode) for f in files)]


def sections(output: str) -> Mapping[str, tuple[int | None, str]]:
    """Map each check to its exit code and output. The code is None if the check did not finish."""
    found: dict[str, tuple[int | None, str]] = {}
    open_name: str | None = None
    for line in output.splitlines():
        words = line.split()
        if words[:2] == [MARK, "begin"]:
            open_name = words[2]
            found[open_name] = (None, "")
        elif words[:2] == [MARK, "end"] and open_name is not None:
            found[open_name] = (int(words[3]), found[open_name][1])
            open_name = None
        elif open_name is not None:
            found[open_name] = (None, f"{found[open_name][1]}{line}\n")
    return found


STEP = 'step() { name=$1; shift; echo "@@rmqha begin $name"; "$@" 2>&1 </dev/null; code=$?; echo; echo "@@rmqha end $name $code"; }\n'
BALANCER = """\
haproxy_check() { if [ -r /etc/default/haproxy ]; then set -a; . /etc/default/haproxy; set +a; fi
  haproxy -c -f "$config" $further; }
mkdir -p /run/haproxy
at=${RMQHA_INTERFACE:-eth0}
ip link show "$at" >/dev/null 2>&1 || ip link add "$at" type dummy 2>/dev/null || ip link add "$at" type veth peer name rmqha0
ip link set "$at" up 2>/dev/null; ip addr add "$RMQHA_ADDRESS" dev "$at" 2>/dev/null
step version keepalived --version
step files ulimit -Hn
step haproxy haproxy_check
step keepalived keepalived -t -f /etc/keepalived/keepalived.conf
"""
BROKER = """\
plugins=
for at in /opt/rabbitmq/plugins /usr/lib/rabbitmq/lib/rabbitmq_server-*/plugins /usr/lib/rabbitmq/plugins; do
  if [ -d "$at" ]; then plugins="$plugins:$at"; fi
done
export ERL_LIBS="${plugins#:}"
step broker escript /run/rmqha/preflight.escript "${plugins#:}"
"""
# This repeats the broker's pre-boot steps (rabbit_prelaunch_conf:setup/1) with its own schemas, parser and file
# locations, but reports every error instead of only the first.
ESCRIPT = r"""#!/usr/bin/env escript
-mode(compile).
main([Plugins]) ->
    logger:set_primary_config(level, none),
    Dirs = string:lexemes(Plugins, ":"),
    Apps = [{hd(string:split(filename:basename(F, ".ez"), "-")), F} || D <- Dirs, F <- names(D)],
    Given = try rabbit_env:get_context() catch _:_ -> #{} end,
    #{main_config_file := Main, additional_config_files := More, advanced_config_file := Advanced,
      enabled_plugins_file := Enabled} = maps:merge(#{main_config_file => "/etc/rabbitmq/rabbitmq",
        additional_config_files => "/etc/rabbitmq/conf.d/*.conf",
        advanced_config_file => "/etc/rabbitmq/advanced.config",
        enabled_plugins_file => "/etc/rabbitmq/enabled_plugins"}, Given),
    Found = [F || F <- [Main, Main ++ ".config", Main ++ ".conf"], filelib:is_regular(F)],
    {Terms, Confs} = lists:partition(fun(F) -> filename:extension(F) =:= ".config" end, lists:sublist(Found, 1)),
    conf(Confs ++ lists:sort(filelib:wildcard(More)), [list_to_atom(A) || {A, _} <- Apps]),
    [settings(F) || F <- case Terms of [] -> [Advanced]; _ -> Terms end, filelib:is_regular(F)],
    [plugins(F, [A || {A, _} <- Apps]) || F <- [Enabled], filelib:is_regular(F)],
    ok.

names(Dir) -> case file:list_dir(Dir) of {ok, Names} -> Names; _ -> [] end.

conf([], _) -> ok;
conf(Files, Apps) ->
    try
        Schemas = lists:usort([filename:join([P, "schema", F]) || A <- Apps, P <- [code:priv_dir(A)], is_list(P),
            {ok, Fs} <- [erl_prim_loader:list_dir(filename:join(P, "schema"))], F <- Fs,
            filename:extension(F) =:= ".schema"]),
        case cuttlefish_schema:files(Schemas) of
            {errorlist, Bad} -> say("not checked", hd(Files), 0, io_lib:format("the image's schemas: ~p", [Bad]));
            {[], [], []} -> say("not checked", hd(Files), 0, "the image has no schemas");
            Schema -> mapped(Files, Schema)
        end
    catch Class:Reason -> say("not checked", hd(Files), 0, io_lib:format("~p: ~0p", [Class, Reason]))
    end.

mapped(Files, Schema) ->
    Each = [{F, try cuttlefish_conf:file(F) catch throw:R -> {errorlist, [{error, unread(R)}]} end} || F <- Files],
    [report(F, E) || {F, {errorlist, Es}} <- Each, E <- Es],
    case [F || {F, {errorlist, _}} <- Each] of
        [] ->
            case cuttlefish_generator:map(Schema, cuttlefish_conf:files(Files)) of
                {error, _, {errorlist, Es}} -> [report(hd(Files), E) || E <- Es];
                _ -> ok
            end;
        _ -> ok
    end.

unread({unable_to_open, F, R}) -> lists:flatten(io_lib:format("~ts cannot be read: ~p", [F, R]));
unread(R) -> lists:flatten(io_lib:format("~p", [R])).

report(File, Error) -> say("error", File, 0, try cuttlefish_error:xlate(Error) catch _:_ -> io_lib:format("~0p", [Error]) end).

%% Versions that have their own reader also accept an expression, but not an empty file.
settings(File) ->
    Read = case code:ensure_loaded(rabbit_prelaunch_file) of {module, M} -> M; _ -> file end,
    Result = case Read of file -> file:consult(File); _ -> Read:consult_file(File) end,
    Named = fun({Name, _}) -> is_atom(Name); (_) -> false end,
    Fine = fun({_, Vs} = App) -> Named(App) andalso is_list(Vs) andalso lists:all(Named, Vs); (_) -> false end,
    case Result of
        {ok, [Apps]} when is_list(Apps) -> [refused(File) || not lists:all(Fine, Apps)];
        {ok, _} -> refused(File);
        {error, _} -> case consult(File) of {ok, _} -> refused(File); _ -> ok end
    end.

refused(File) -> say("error", File, 0, "expected one list of applications, each with a list of its settings").

consult(File) ->
    case file:consult(File) of
        {ok, Terms} -> {ok, Terms};
        {error, {Place, Module, Why}} -> say("error", File, line(Place), Module:format_error(Why));
        {error, Why} -> say("error", File, 0, file:format_error(Why))
    end.

line({Line, _}) -> Line;
line(Line) when is_integer(Line) -> Line;
line(_) -> 0.

plugins(File, Known) ->
    case consult(File) of
        {ok, [Names]} when is_list(Names) ->
            [say("warning", File, 1, io_lib:format("plugin ~p is not in this image", [N]))
             || N <- Names, not lists:member(lists:flatten(io_lib:format("~s", [N])), Known)];
        {ok, [_ | _]} -> say("error", File, 0, "expected one list of plugin names");
        _ -> ok
    end.

say(Severity, File, Line, Text) ->
    Flat = re:replace(unicode:characters_to_list(Text), "\\s+", " ", [global, unicode, {return, list}]),
    io:format("@@rmqha\t~ts\t~ts\t~b\t~ts~n", [Severity, File, Line, Flat]).
"""
