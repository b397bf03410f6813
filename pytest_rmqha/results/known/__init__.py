"""Compares the defects and failures of a plan or a run with the known failures of its agreement.

These rules hold beside those of docs/agreement.md:

- A failure that is not listed is new, even if the run blames a known cause for it. Only a wait that the cause's own
  timers explain is excepted (see ``timers``).
- A run loads one queue of each kind, so a loss is drafted for every queue of that kind.
- A draft never accepts an undecided result. An entry with ``blocked_by`` never covers a starved machine, an error of
  the harness or an unsupported setting.
- If a failure ends a test, the safety checks that it leaves undecided are recorded as ``the_safety_checks_are_made``.
  That needs an entry of its own, with the number of unread messages. So do the messages that a blocked check
  leaves in doubt.
- Messages that are missing from a queue that was seen empty leave ``confirmed_messages_are_accounted_for`` undecided.
  Only an entry that accepts the loss of so many in that queue covers this.
- An entry for ``the_stack_recovers`` without a subject also covers ``only queues`` and ``only keepalived``.
- The subject of an error that no check names is the statement that has raised it. A run that has stored none is
  compared without a subject.
"""
