# on_queues DIRECTION ERLANG [JSON] evaluates the code with these definitions, and with the JSON as Further.
# Each R is one of the Replacements. Moves has the source, the destination and the R of what is still to be moved.
on_queues() {
  evaluate "${BROKERS[0]}" '
    [Direction, Replacements, Further] = Input,
    User = <<"upgrade.sh">>,
    Vhosts = lists:usort([Vhost || #{<<"vhost">> := Vhost} <- Replacements]),
    Numbered = lists:zip(lists:seq(0, length(Replacements) - 1), Replacements),
    Describe = fun rabbit_misc:rs/1,
    Exists = fun(Resource) -> rabbit_amqqueue:lookup(Resource) =/= {error, not_found} end,
    Lookup = fun(Resource) -> {ok, Queue} = rabbit_amqqueue:lookup(Resource), Queue end,
    Setting = fun(Key, Queue, Choose) ->
      Policy = rabbit_policy:get(Key, Queue),
      case rabbit_misc:table_lookup(amqqueue:get_arguments(Queue), <<"x-", Key/binary>>) of
        {_, Argument} -> Choose(Argument, Policy);
        undefined -> Policy
      end
    end,
    % Without a limit, this is undefined, which Erlang orders after every number.
    Limit = fun(Key, Queue) -> Setting(Key, Queue, fun erlang:min/2) end,
    DeadLetter = fun(Key, Queue) -> Setting(<<"dead-letter-", Key/binary>>, Queue, fun(Own, _) -> Own end) end,

    Old = fun(#{<<"vhost">> := Vhost, <<"name">> := Name}) -> rabbit_misc:r(Vhost, queue, Name) end,
    Backlog = fun
      (#{<<"new">> := null}) -> none;
      (#{<<"vhost">> := Vhost, <<"name">> := Name}) -> rabbit_misc:r(Vhost, queue, <<"upgrade-backlog.", Name/binary>>)
    end,
    Fanout = fun(R) -> {resource, Vhost, queue, Name} = Backlog(R), rabbit_misc:r(Vhost, exchange, Name) end,
    New = fun(#{<<"vhost">> := Vhost, <<"new">> := #{<<"name">> := Name}}) -> rabbit_misc:r(Vhost, queue, Name) end,
    Properties = fun({resource, _, queue, Name} = Resource) ->
      Queue = Lookup(Resource),
      [<<"rabbit">>, Type | _] = string:lexemes(atom_to_binary(amqqueue:get_type(Queue), utf8), "_"),
      Arguments = maps:remove(<<"x-queue-type">>, rabbit_misc:amqp_table(amqqueue:get_arguments(Queue))),
      #{<<"name">> => Name, <<"type">> => Type, <<"arguments">> => Arguments,
        <<"durable">> => amqqueue:is_durable(Queue), <<"auto_delete">> => amqqueue:is_auto_delete(Queue)}
    end,
    IsNew = fun(Resource, #{<<"new">> := Wanted}) ->
      is_map(Wanted) andalso Exists(Resource) andalso maps:with(maps:keys(Wanted), Properties(Resource)) =:= Wanted
    end,
    IsOutdated = fun(R) -> Exists(Old(R)) andalso not IsNew(Old(R), R) end,
    Moves = case Direction of
      <<"to_backlog">> -> [{Old(R), Backlog(R), R} || R <- Replacements, IsOutdated(R)];
      <<"from_backlog">> -> [{Backlog(R), New(R), R} || R <- Replacements, Backlog(R) =/= none, Exists(Backlog(R))]
    end,

    % The statistics lag, so the queue itself is asked. A channel is a publisher from its first message until it closes.
    Count = fun({resource, Vhost, queue, Name} = Resource) ->
      Queue = Lookup(Resource),
      Pid = amqqueue:get_pid(Queue),
      case amqqueue:get_type(Queue) of
        rabbit_classic_queue ->
          {dictionary, Dictionary} = rpc:call(node(Pid), erlang, process_info, [Pid, dictionary]),
          Channels = [Channel || {{credit_to, Channel}, _} <- Dictionary],
          Counts = maps:from_list(rabbit_amqqueue:info(Queue, [messages, message_bytes, consumers])),
          Counts#{clients => max(length(Channels), maps:get(consumers, Counts))};
        rabbit_quorum_queue ->
          {ok, {_, State}, _} = ra:leader_query(Pid, {rabbit_fifo, overview, []}),
          #{messages => maps:get(num_messages, State),
            message_bytes => maps:get(enqueue_message_bytes, State) + maps:get(checkout_message_bytes, State),
            clients => maps:get(num_enqueuers, State) + maps:get(num_consumers, State)};
        rabbit_stream_queue ->
          [Writer] = [maps:from_list(Member) || Member <- rabbit_stream_queue:status(Vhost, Name),
            lists:member({role, writer}, Member)],
          #{messages => maps:get(offset, Writer) - maps:get(first_offset, Writer) + 1, message_bytes => 0, clients => 0}
      end
    end,
    ListNonzero = fun(Key, Resource) ->
      Number = maps:get(Key, Count(Resource)),
      [io_lib:format("~ts has ~w ~s", [Describe(Resource), Number, Key]) || Number =/= 0]
    end,
    ListMessages = fun(Resource) -> ListNonzero(messages, Resource) end,
    ListClients = fun(Resource) -> ListNonzero(clients, Resource) end,
    % The length limits of Queue that the messages of these queues exceed together.
    ListExceeded = fun(Queue, Resources) ->
      [{Key, Limit(Key, Queue)}
        || {Key, Measure} <- [{<<"max-length">>, messages}, {<<"max-length-bytes">>, message_bytes}],
           lists:sum([maps:get(Measure, Count(Resource)) || Resource <- Resources, Exists(Resource)]) > Limit(Key, Queue)]
    end,

    % A queue that dead-letters to a replaced one by its name is a publisher too, and no binding can catch its messages.
    % So is any queue whose dead letters may reach such a feeder.
    NamesQueue = fun(Queue, {resource, Vhost, queue, Name}) ->
      amqqueue:get_vhost(Queue) =:= Vhost andalso DeadLetter(<<"exchange">>, Queue) =:= <<>>
        andalso lists:member(DeadLetter(<<"routing-key">>, Queue), [Name, undefined])
    end,
    MayRouteTo = fun(Queue, Resource) ->
      Exchange = DeadLetter(<<"exchange">>, Queue),
      Bindings = [Binding || is_binary(Exchange), Exchange =/= <<>>,
        Binding <- rabbit_binding:list_for_source(rabbit_misc:r(amqqueue:get_vhost(Queue), exchange, Exchange))],
      [] =/= [To || {binding, _, _, {resource, _, Kind, _} = To, _} <- Bindings, To =:= Resource orelse Kind =:= exchange]
    end,
    AddFeeders = fun Add(Known, Others) ->
      Feeds = fun(Queue) -> lists:any(fun(To) -> NamesQueue(Queue, To) orelse MayRouteTo(Queue, To) end, Known) end,
      case lists:partition(Feeds, Others) of
        {[], _} -> Known;
        {Found, Rest} -> Add(Known ++ [amqqueue:get_name(Queue) || Queue <- Found], Rest)
      end
    end,
    ListFeeders = fun() ->
      Sources = [From || {From, _, _} <- Moves],
      Held = Sources ++ [Backlog(R) || R <- Replacements],
      Others = [Queue || Vhost <- Vhosts, Queue <- rabbit_amqqueue:list(Vhost),
        is_binary(DeadLetter(<<"exchange">>, Queue)), not lists:member(amqqueue:get_name(Queue), Held)],
      {Direct, Rest} = lists:partition(fun(Queue) -> lists:any(fun(To) -> NamesQueue(Queue, To) end, Sources) end, Others),
      AddFeeders([amqqueue:get_name(Queue) || Queue <- Direct], Rest)
    end,
    '"$2" "[\"$1\", $REPLACED_QUEUES, ${3-null}]"
}
