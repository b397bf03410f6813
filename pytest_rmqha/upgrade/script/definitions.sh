import_definitions() {
  require "The old version must accept the new definitions, so leave out what only the target accepts." \
    evaluate "${BROKERS[0]}" '
      case rabbit_definitions:import_raw(iolist_to_binary(rabbit_json:encode(Input))) of
        ok -> [];
        Error -> [io_lib:format("the import failed: ~0tp", [Error])]
      end' "$CHANGED_DEFINITIONS"
  evaluate "${BROKERS[0]}" '
    Delete = fun
      (<<"policy">>, Vhost, Name) -> rabbit_policy:delete(Vhost, Name, <<"upgrade.sh">>);
      (<<"operator_policy">>, Vhost, Name) -> rabbit_policy:delete_op(Vhost, Name, <<"upgrade.sh">>);
      (Component, Vhost, Name) -> rabbit_runtime_parameters:clear(Vhost, Component, Name, <<"upgrade.sh">>)
    end,
    [ok = Delete(Component, Vhost, Name)
      || [Component, Vhost, Name] <- Input, rabbit_runtime_parameters:lookup(Vhost, Component, Name) =/= not_found],
    []' "$REMOVED_PARAMETERS"
}
