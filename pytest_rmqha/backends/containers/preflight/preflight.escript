#!/usr/bin/env escript
-mode(compile).
%% Plugins lists the plugin folders, separated by colons.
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

%% Checks rabbitmq.conf and conf.d against the schemas of the image's applications.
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

%% Reports the syntax errors of each file or, if there are none, the invalid settings.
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

%% Checks that enabled_plugins names only plugins that the image has.
plugins(File, Known) ->
    case consult(File) of
        {ok, [Names]} when is_list(Names) ->
            [say("warning", File, 1, io_lib:format("plugin ~p is not in this image", [N]))
             || N <- Names, not lists:member(lists:flatten(io_lib:format("~s", [N])), Known)];
        {ok, [_ | _]} -> say("error", File, 0, "expected one list of plugin names");
        _ -> ok
    end.

%% Prints one finding as a tab-separated row.
say(Severity, File, Line, Text) ->
    Flat = re:replace(unicode:characters_to_list(Text), "\\s+", " ", [global, unicode, {return, list}]),
    io:format("@@rmqha\t~ts\t~ts\t~b\t~ts~n", [Severity, File, Line, Flat]).
