"""Rehearses an upgrade on the copy: runs upgrade.sh under load, and judges each step. Begin with ``engine``.

Release notes say what should change; the new broker says what does. After each step, the rehearsal asks the same
questions:

- Do the logs have a new kind of error?
- Can the cluster's export be imported into a new broker of that version, as when a backup is restored?
- Can the user's objects be declared over AMQP, both where they exist and afresh?
- Are the definitions, effective policies, replicas, plugins, running settings and names of metrics as before?
- Do the shovels run, is every broker UP, and does the application do all that it did?
"""
