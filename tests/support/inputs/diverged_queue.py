"""Shortened logs of RabbitMQ 4.0.5, from a partition after which a quorum queue had lost confirmed messages."""

_AT = "2027-01-05T10:43:13.187817747Z 2027-01-05 10:43:13.184959+00:00 [error] <0.3054.0>"

FORMER_LEADER_LOG = f"""\
{_AT} ** Reason for termination = error:function_clause
{_AT} ** Callback modules = [ra_server_proc]
{_AT} ** Callback mode = [state_functions,state_enter]
{_AT} ** Stacktrace =
{_AT} **  [{{rabbit_fifo,get_msg,
{_AT}                   [{{register_enqueuer,<14922.4951.0>}}],
"""
NEW_LEADER_LOG = f"""\
{_AT} handle_leader err {{'EXIT',
{_AT}                       {{{{case_clause,undefined}},
{_AT}                        [{{ra_server,make_rpc_effect,5,
"""
