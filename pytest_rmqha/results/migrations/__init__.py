"""All that knows how earlier versions stored a run. ``chain.parse_manifest`` is the only way in.

Format 1 has no key ``format``. Format 2 added ``promises``, ``outages``, ``config_commit`` and ``own_scenarios``.
Format 3 added ``checks`` and ``exception`` for each test, a reason ``code`` for each deselected test, ``deployment``
and ``servers``.

A run of format 3 may lack keys too. ``missing_fields`` and ``late_waits`` derive most of them. The others are read so:

- Without ``refused_until_repair``, only the stalls of connected clients count.
- Without ``is_failed_recovery``, a failure to recover is compared as ``the_test_finishes``, not as
  ``the_stack_recovers``.
- An exception without a ``subject`` counts as a failure of the whole stack.
- An exception without ``kinds`` is compared by its check and its ``subject`` alone.

``former_names.tsv`` has the present name of each test, check and experiment that was renamed. Digests cannot be
migrated: a run without ``keyed_digests`` hashed its files unmasked, and one without ``code_sha256`` cannot be resumed.
"""
