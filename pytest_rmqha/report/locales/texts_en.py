"""The English texts of the sign-off document. ``texts_zh`` has the same keys."""

from __future__ import annotations

from collections.abc import Mapping

TEXTS: Mapping[str, str] = {
    # The cover
    "title": "RabbitMQ high availability: sign-off",
    "verdict_safe": "SAFE",
    "verdict_conditions": "SAFE with conditions",
    "verdict_not_safe": "NOT SAFE",
    "verdict_undecided": "UNDECIDED",
    "verdict_incomplete": "INCOMPLETE",
    "summary_safe": "Every applicable promise of the profile “{profile}” was tested and has passed.",
    "summary_conditions": (
        "Every promise of the profile “{profile}” was tested. The result holds only under the conditions below."
    ),
    "summary_not_safe": "Do not rely on this stack until the failures are fixed.",
    "summary_upgrade_failed": "Fix the failures, and rehearse the upgrade again.",
    "summary_undecided": "No promise has failed, but the evidence is not sufficient for a verdict. Do not release yet.",
    "summary_incomplete": (
        "No promise has failed, but the profile “{profile}” is not fully covered. Do not release yet."
    ),
    "counts": "{tests}: {kinds}; {results}",
    "comma": ", ",
    "semicolon": "; ",
    "also_in": "{first} (also {folders})",
    "and_more": "{shown} and {n} more",
    "n_tests": "{n} tests",
    "n_tests_one": "{n} test",
    "n_promises": "{n} promise tests",
    "n_promises_one": "{n} promise test",
    "n_demonstrations": "{n} demonstrations",
    "n_demonstrations_one": "{n} demonstration",
    "single_broker": "High availability was not tested, because the stack has one broker.",
    "power_cuts_waived": "Power cuts are waived by --rmq-disks=off, and not tested.",
    "power_cuts_untested": "Power cuts were not tested.",
    "orchestrator_untested": "{name} itself (scheduling, volumes, the Service) was not tested.",
    "n_repeated": "{n} experiments were repeated, because the harness failed before their first fault.",
    "n_repeated_one": "{n} experiment was repeated, because the harness failed before its first fault.",
    "caveats": "The report lists what was assumed or not tested: {counts}.",
    "n_condition": "{n} conditions",
    "n_condition_one": "{n} condition",
    "n_known_risk": "{n} known risks",
    "n_known_risk_one": "{n} known risk",
    "n_assumption": "{n} assumptions",
    "n_assumption_one": "{n} assumption",
    "n_substitution": "{n} substitutions",
    "n_substitution_one": "{n} substitution",
    "n_loss_by_design": "{n} lossy queues",
    "n_loss_by_design_one": "{n} lossy queue",
    "n_not_tested": "{n} untested items",
    "n_not_tested_one": "{n} untested item",
    "n_with_outcome": "{n} {outcome}",
    "passed": "passed",
    "failed": "failed",
    "accepted": "accepted",
    "undecided": "undecided",
    "not_run": "not run",
    # The overview: the next step, the main faults and the known risks
    "summary_refused": "Nothing was tested, because the files were refused before the start. Do not release yet.",
    "mirrors_can_lose": "Mirrored queues can still lose messages in faults that the gate avoids.",
    "next": "Next:",
    "next_safe": "Read what was assumed or not tested. If that is acceptable, sign the report.",
    "next_safe_with_mirrors": (
        "Replace the mirrored queues with quorum queues, or accept the known risks and sign the report."
    ),
    "next_conditions": "Read the accepted failures and the conditions. If they are acceptable, sign the report.",
    "next_not_safe": "Fix what has failed, beginning with the first cause, and repeat the run.",
    "next_undecided": "Remove what prevented a verdict, and repeat the run.",
    "next_incomplete": "For a verdict, test what this run has left open.",
    "next_refused": "Correct the refused lines, and repeat the run.",
    "fault": "Fault",
    "column_at_risk": "Messages at risk",
    "column_lost": "Lost",
    "faults_killed_broker": "Broker killed",
    "faults_cut_network": "Network cut",
    "faults_wrong_order": "Restart in the wrong order",
    "faults_dropped_vip": "Virtual IP (VIP) dropped",
    "faults_other": "Other faults and checks",
    "group_result_passed": "passed",
    "group_result_accepted": "failure accepted",
    "group_result_failed": "FAILED",
    "group_result_undecided": "UNDECIDED",
    "group_result_incomplete": "incomplete",
    "group_result_not_tested": "not tested",
    "n_unverified": "{n} unverified",
    "n_intended": "{n} (intended)",
    "not_counted": "not counted",
    "outage_without_end": "no recovery",
    "fault_row": "{fault}: {result} (at risk: {at_risk}; lost: {lost}; outage: {outage}).",
    "fault_row_without_figures": "{fault}: {result}.",
    "faults_legend": (
        "At risk: confirmed messages in the queues when the fault struck. Later ones can be lost too. "
        "Outage: the longest wait of a client that reconnects as soon as a reply is overdue."
    ),
    "each_fault": "Messages at risk in each fault",
    "risk_mirrored_race": "Mirrored queues can lose messages if one link between brokers fails.",
    "risk_cold_start_race": "Mirrored queues can lose messages if stopped brokers start together.",
    "risk_missed_mirrors": "Mirrored queues can lack mirrors after the brokers start together.",
    "risk_unnoticed_loss": "Clients without TCP keepalive notice a failed balancer late.",
    "risk_held_messages": "Messages can arrive three heartbeats late after a balancer fails.",
    "risk_deleted_queue": "A network cut can delete an exclusive queue without notice.",
    "risk_no_replication": "A queue that is declared without a type has only one copy.",
    "risk_data_not_kept": "Recreating the containers loses the messages: no volume holds them.",
    "risk_changing_name": "A recreated container without a hostname loses its messages.",
    "risk_stale_leader": "After a failover, a publisher can be refused until it opens a new channel.",
    "risk_silent_leader": "During a network cut, a new publisher can wait long for a confirm.",
    "risk_unannounced_leader": "After a failover, a new publisher can hang until it reconnects.",
    "risk_not_sent_again": "After a network cut, a publisher can hang until it reconnects.",
    "risk_no_deliveries": "After a cluster restart, a consumer can hang until it reconnects.",
    # Open items, by OpenReason
    "open": "Open items",
    "open_nothing": "No promise was tested.",
    "open_undecided": "Undecided: {ids}",
    "open_blind": "These demonstrations did not pass, so a loss could go undetected: {ids}",
    "open_unsafe_demonstration": (
        "These demonstrations failed a safety check, beyond the damage that they intend: {ids}"
    ),
    "open_not_chosen": "Deselected on the command line: {ids}",
    "open_unmet_request": "Asked for, but not run: {ids} ({detail})",
    "open_withheld": "Left out to protect the servers: {ids}",
    "open_not_upgraded": "Not run, because the upgrade did not succeed: {ids}",
    "open_unfinished_upgrade": "Step {detail} of the upgrade is not complete.",
    "open_changed": "The servers are not as they were before the run: {detail}",
    "open_missing_part": "The copy lacks these parts of your stack, so they were not tested: {detail}",
    "open_unconfirmed": (
        "The copy made up what the files do not show, and nobody has confirmed it: {detail}. "
        "“rmqha verify --plan” says what to do."
    ),
    "open_no_disks": (
        "Not run, because the brokers could not be given disks: {ids}. "
        "Repeat the run where “rmqha doctor” allows power cuts, or waive them with --disks=off."
    ),
    "open_unexplained": "No file explains these addresses, so their failover was not tested: {detail}",
    "open_shard": "In another shard: {ids}. Merge the shards with “rmqha report merge”.",
    "open_elsewhere": (
        "Passed in the earlier run {detail}, which has the evidence: {ids}. Merge the runs with “rmqha report merge”."
    ),
    "open_campaign": "A campaign or replay ran instead of the profile. Promises not tested: {ids}",
    "open_not_reached": "The run ended early. Tests not reached: {detail}. Promises not tested: {ids}",
    "open_not_collected": "Not collected: {ids}",
    "open_uncollected": "Could not be collected: {detail}",
    "open_narrowed": "Collection was restricted: {detail}",
    "open_lacking": "Missing from the merged run: {detail}",
    "open_ended": "The run ended abnormally: {detail}",
    "open_altered": "Files were changed or removed after the run: {detail}",
    "none": "none",
    # Headline figures
    "ordinary_clients": "Ordinary clients",
    "ordinary_longer": "those with default settings waited {wait} instead of {tuned} ({fault}). ",
    "ordinary_longer_bound": (
        "in one test ({fault}), those with default settings would have waited {wait} instead of {tuned}; "
        "that bound follows from the heartbeat. "
    ),
    "ordinary_longest": "In another test ({fault}), they waited {wait}. ",
    "ordinary_advice": "To wait less, set TCP keepalive or a shorter heartbeat, and a timeout for confirms",
    "ordinary_alike": "those with default settings waited about as long as those that reconnect at once",
    "at_risk": "At risk",
    "at_risk_once": "confirmed, unacknowledged messages in the queues that a fault struck. Each fault ran once",
    "at_risk_in_campaign": "confirmed, unacknowledged messages in the queues that a fault struck",
    "at_risk_total": "of {n} that the faults put at risk",
    "oldest_message": "Oldest message",
    "oldest_message_delay": "after a single failure, its delivery took {wait} ({fault})",
    "oldest_message_bound": (
        "in one test ({fault}), its delivery would have taken {wait}; that bound follows from the heartbeat"
    ),
    "wait_measured": "{time}",
    "wait_at_most": "at most {time}",
    "wait_at_least": "more than {time}",
    "messages_lost": "confirmed messages lost",
    "messages_undecided": "{n} could not be verified: {why}",
    "outage_single_failure": "longest outage from a single failure",
    "outage_several_failures": "longest outage from several failures at once",
    "outage_planned_change": "longest outage during a planned change",
    "outage_no_fault": "longest outage without a fault",
    "n_of_m": "{n} of {m}",
    "minutes": "{n} min",
    "seconds": "{n} s",
    "not_measured": "not measured",
    # The rest of the first page
    "diagram": "Diagram of the stack",
    "diagram_clients": "Clients",
    "diagram_shared": "A broker and a proxy share each of these hosts: {hosts}",
    "load": "Load",
    "load_as_stated": "{load} (the lowest values achieved of the stated load)",
    "load_not_applied": "A load was stated, but no scenario was measured under it.",
    "load_own": "A light test load. No production load was stated.",
    "load_own_rate": "A test load of typically {rate} messages/s. No production load was stated.",
    "machine": "Machine",
    "machine_containers": "Containers on one machine (cores: {cores}, memory: {memory})",
    "machine_unknown": "Containers on one machine, whose size was not recorded",
    "machine_servers": "The servers themselves ({n}): {systems}",
    "machine_unreached": "The servers were not reached.",
    "cover_findings": "Upgrade findings",
    "cover_accepted": "Accepted failures",
    "cover_lossy": "Lossy queues",
    "cover_not_tested": "Not tested",
    "accepted_until": "accepted by {owner} until {expires}: {reason}",
    "see_section": "see section {section}",
    "more_in_section": "{n} more in section {section}",
    "evidence_digest": "Checksum of the evidence:",
    "contents": "Contents",
    # Causes
    "causes": "Causes, worst first",
    "cause_failure": "Promise not kept: {promise}",
    "cause_broker_bug": "This version of RabbitMQ has a bug",
    "cause_refusal": "The files were refused before the start",
    "cause_no_start": "The stack does not start",
    "cause_undecided": "Undecided: {promise} ({ids})",
    "cause_demonstration": "Demonstration failed: {promise} ({ids})",
    "label_seen": "Seen:",
    "label_computed": "Computed:",
    "label_state": "State:",
    "label_leads": "Leads:",
    "lead_changed": "{position}: {text} (new in this change)",
    "lead_removed": "{position}: this change removes {text}",
    "lead_differs": "{position}: {text} (the reference has {reference})",
    "lead_extra": "{position}: {text} (not in the reference)",
    "lead_missing": "{position} lacks the reference's {text}",
    "label_fix": "Fix:",
    "cause_effect": "{fault}: {harm}",
    "with_ids": "{text} ({ids})",
    "harm_wait": "clients had to wait or retry for {time}",
    "n_lost": "{n} confirmed messages were lost",
    "n_lost_one": "{n} confirmed message was lost",
    "harm_no_recovery": "{fault}: no recovery until the fault was repaired",
    "n_more_lines": "and {n} more lines",
    "n_more_lines_one": "and {n} more line",
    "fix_broker_bug": "Use a version of RabbitMQ without this bug.",
    "fix_review": "Review these lines.",
    "fix_try_leads": "No rule knows a remedy. The leads are unproven: change one at a time, and run again.",
    "fix_read_logs": "No rule knows a remedy. The logs are in the run's evidence folder.",
    "fix_in_one_step": "Make this change in one step with the fixes for {titles}: alone, it may not repair {promise}.",
    "share_of_loss": "confirmed messages were lost in {subjects}",
    "share_of_check": "the check “{check}” failed for {subjects}",
    "other_defects": "defects in the files to which no failure of this run was traced:",
    "failed_checks": "All checks that did not pass",
    "observed_state": "State during the fault",
    # Failures
    "failures": "Failures",
    "undecided_tests": "Undecided tests",
    "what_happened": "What happened",
    "findings": "What the hosts reported",
    "where_to_look": "Where to look",
    "why": "Why: {text}",
    "known_failures": "Known failures",
    "known_counts": "Compared with the known failures, by cause: {counts}.",
    "known_passes": "--fail-on-new passes, which does not change the verdict.",
    "known_fails": "--fail-on-new fails.",
    "known_open": "--fail-on-new does not pass, because the run is undecided or incomplete.",
    "known_blocked": "blocked by {scenario}",
    "known_no_start": "a stack that does not start cannot be listed",
    "known_entry": "{owner}, until {expires}: {reason}",
    "known_more": "and {n} more",
    "known_draft": "To accept this, append the draft to the agreement, and fill in any owner and reason:",
    "known_long_draft": "The draft has {n} lines. To append it to the agreement, repeat the command with:",
    "known_smaller": "The stack has less than the list was made for",
    "known_promise": "Promise: {promise}",
    "known_worse": "now {seen}; accepted: {accepted}",
    "known_until_repaired": "without recovery until the repair",
    "known_cut_short": "until the run stopped waiting",
    "known_messages": "{n} messages",
    "known_messages_one": "{n} message",
    "known_milder": "its entry accepts only a milder failure",
    "known_hosts": "on {n} hosts",
    "known_hosts_one": "on {n} host",
    "known_everywhere": "on all hosts",
    "known_expired": "the entry has expired; repair this, or change its date ({entry})",
    "known_deviation": "a deviation limits this time, so only a change of that deviation can accept it",
    "answer_no_worse": "✓ Nothing is new or worse",
    "answer_worse": "✕ Something is new, worse or no longer accepted",
    "answer_refused": "✕ The files were refused, so nothing was tested",
    "answer_open": "? It is not known whether anything is worse",
    "plan_answer_no_worse": "✓ The files show nothing that is new or worse",
    "plan_answer_worse": "✕ The files show something that is new, worse or no longer accepted",
    "plan_answer_open": "? The plan could not be made",
    "answer_unconfirmed": "? The change relies on something that is not confirmed",
    "plan_answer_unconfirmed": "? The change relies on something that is not confirmed",
    "known_unconfirmed": "--fail-on-new is undecided, because the change relies on something that is not confirmed.",
    "cover_unconfirmed": "The change is undecided: it relies on something that is not confirmed for your hosts.",
    "assumptions_blocking": "Not confirmed, although HAProxy's start or a tracked check depends on it",
    "assumptions_shown": "New assumptions that do not block the check",
    "assumptions_advice": (
        "If a command fails, correct the line or the host. If it succeeds on each host, append the draft to the "
        "agreement, in place of any 'known_failures: []', and write your name as the owner."
    ),
    "assumption_command": "To confirm it, run this on {hosts}:",
    "assumption_confirmed": "Confirmed by {owner}.",
    "plan_only_files": "Nothing was started, so only a run can show that the change is harmless.",
    "answer_loss": "✕ The change takes something from today's clients",
    "plan_answer_loss": "✕ The change takes something from today's clients",
    "cover_losses": "Today's clients may lose something by this change, and the agreement does not confirm that.",
    "losses_section": "Today's clients",
    "losses": "What the change takes from today's clients",
    "losses_confirmed": "What the change takes from today's clients, as the agreement confirms",
    "losses_minor": "What else goes, and needs no confirmation",
    "losses_unused": "Confirmed losses that this change does not have; delete their lines from the agreement",
    "losses_more": "Further losses, which --json lists: {n}",
    "losses_advice": (
        "If a loss is meant, add its line to the agreement, beneath 'known_failures:'. Add that key if it is missing, "
        "and remove any '[]' after it."
    ),
    "losses_not_judged": "This does not change the verdict. With --fail-on-new, each loss needs a confirmation.",
    "loss_example": "For example, {example}.",
    "loss_before": "Deployed: {line}",
    "loss_after": "Now: {line}",
    "loss_no_line": "Now: no such line",
    "loss_counts": "Losses: {unconfirmed} not confirmed, {confirmed} confirmed.",
    "queue_changes": "What changes for the queues",
    "queues_in_vhost": "{names} in vhost {vhost}",
    "queues_more": "further queues that change: {n}",
    "queue_added": "new; {settings}",
    "queue_removed": "no longer declared as a durable queue",
    "queue_no_dead_letters": "dead letters are now dropped",
    "queue_no_source": "no longer receives messages, unless they are published to it by name",
    "queue_no_unroutable": "no longer receives the messages that {exchanges} cannot route",
    "queue_no_value": "none",
    "known_partial_draft": "The draft is partial, because the run has ended early. To adopt the gate, run all of it.",
    "summary_notes": "What was assumed, substituted or not tested",
    "known_list": "The other entries of the list",
    "fix_smaller": "Restore what is missing or, if the change is intended, append the draft to the agreement.",
    "standing_new": "New or worse",
    "standing_undecided": "Undecided",
    "standing_known": "Known",
    "standing_guards_nothing": "Not guarded, because a failure keeps it from being judged",
    "standing_repaired": "Repaired (remove these from the list)",
    "standing_removed": "Removed from the stack (remove these from the list)",
    "standing_not_checked": "Listed, but neither confirmed nor refuted here",
    "count_standing_new": "{n} new or worse",
    "count_standing_undecided": "{n} undecided",
    "count_standing_known": "{n} known",
    "count_standing_guards_nothing": "{n} not guarded",
    "count_standing_repaired": "{n} repaired",
    "count_standing_removed": "{n} removed",
    "count_standing_not_checked": "{n} not checked",
    "fix": "Fix: {text}",
    "same_suspects": "Same suspect lines as above ({ids}): {positions}",
    "no_suspect": "No line of the configuration was identified as the cause.",
    "no_recovery": "no recovery until the fault was repaired",
    "no_recovery_from": "{fault}: no recovery until the fault was repaired.",
    "outage_was": "The outage lasted {outage}. Its longest phase: {phase}, {part}.",
    "harness": "The test harness failed, which says nothing about the stack. Repeat the test.",
    "what_was_done": "Injected faults",
    "no_fault": "No fault was recorded for this test.",
    "fault_at": "{at} UTC: {fault}",
    "fault_lasted": "{fault}, for {n} s",
    "evidence": "Evidence",
    "test": "Test:",
    "plot": "Timeline chart:",
    "plot_link": "plot",
    "logs": "Logs and state of every member:",
    # Conditions and notes
    "conditions": "Conditions",
    "deviations": "Accepted deviations",
    "deviations_lead": "These promises have failed. Each failure is accepted for the reason and until the date given.",
    "promise": "Promise",
    "reason": "Reason",
    "owner": "Accepted by",
    "until": "Until",
    "costs": "What the settings cost",
    "proven_by_files": "in the files; no failure under a fault was traced to it",
    "notes_condition": "Conditions",
    "notes_known_risk": "Known risks",
    "notes_client_limit": "Limit on clients",
    "notes_assumption": "Assumptions",
    "notes_loss_by_design": "Queues that lose messages by design",
    "notes_repeated": "Experiments that were repeated",
    "preflight": "Warnings about the files",
    "notes_tested": "Definitions that were tested",
    "notes_not_tested": "In this stack",
    "note_names": "Applies to",
    "note_text": "Details",
    "note_more": "{n} more",
    "whole_stack": "the whole stack",
    "assumed_from_files": "Assumed when reading the deployment",
    # The stated load
    "load_asked": "Load asked",
    "load_achieved": "Load achieved",
    "load_scenarios": "Scenarios under this load",
    "load_figures": "{rate} messages/s of {message_size} bytes, a backlog of {backlog}, {connections} connections",
    "load_lowest": "{load} (the lowest values measured before a fault)",
    "load_none": "none; no scenario of this run was measured under it",
    # The chart of outages
    "outages": "Outages",
    "outages_lead": (
        "An outage is the longest time for which one client under load got no confirm or no delivery. "
        "Each bar is a fault that caused one of 0.25 s or more, in the order of the run. "
        "It links to its plot, if that is in the folder of this report. "
        "Single messages can arrive later, if a dead connection holds them: the plots show that as latency."
    ),
    "outages_none": "No client stalled for 0.25 s or more.",
    "outages_unknown": "Outages were not measured: no fault was recorded under load.",
    "outages_unmeasured": "Not measured, because no workload was running: {faults}",
    "outage_longest": "longest phase: {phase}, {part}",
    "demonstrates": "demonstration {ids}",
    "group_notice": "fault detection",
    "group_move": "leader election or VIP failover",
    "group_back": "reconnection",
    "group_served": "first confirm or delivery",
    "group_fault": "waiting for the fault to end",
    "group_restart": "brokers are down or starting",
    "group_missing": "waiting for missing messages",
    "group_never": "waiting when the workload ended",
    # What was tested
    "tested": "What was tested",
    "when": "When",
    "from_to": "{start} to {end} UTC",
    "run": "Run",
    "run_of": "{run}, profile {profile}, seed {seed}",
    "merged_of": "merged from {runs}",
    "stack": "Stack",
    "stack_of": "RabbitMQ {series}, topology {topology}, VIP {vip}",
    "programs": "Versions",
    "never_started": "Unknown, because the stack did not start.",
    "tested_with": "Tested with",
    "configuration": "Configuration",
    "application": "Application",
    "config_own": "{folder}, with missing files taken from the reference configuration",
    "config_reference": "the reference configuration of pytest-rmqha {version}",
    "commit": "Git commit {commit}",
    "commit_changed": "Git commit {commit}, with uncommitted changes",
    "stack_of_deployment": "RabbitMQ {series}, deployment {name}, {entry_point}",
    "config_deployment": "the deployment in {folder}",
    "understood": "The deployment as it was tested",
    "understood_lead": (
        "This was derived from its files. The verdict holds only as far as it matches the real deployment."
    ),
    "host": "Host",
    "address": "Address",
    "interface": "Interface",
    "services": "Services",
    "entry_point": "Entry point",
    "joined_by": "Cluster formed by",
    "stated_version": "Version in the files",
    "imported": "Imported definitions",
    "substituted": "Substituted",
    "ignored": "Ignored",
    # Servers
    "servers": "The servers",
    "servers_tested": "Tested: the servers of the cluster {cluster}, not a copy.",
    "system": "System",
    "audit": "Final audit",
    "audit_clean": "The final audit found no trace of the run.",
    "audit_traces": (
        "The final audit found traces of the run ({traces}). "
        "Repair any host or program that is down or does not answer, and then run “{command}”."
    ),
    "audit_missing": "The final audit is missing; remove what may be left with “{command}”.",
    "audit_changed": "The final audit found no trace of the run, but unexpected changes ({n}).",
    "audit_same": (
        "Definitions, replicas, HAProxy's states, addresses, running units and firewalls are as before the run."
    ),
    "difference": "Difference after the run",
    "restore": "To restore",
    "difference_expected": "Nothing; this is expected",
    "also_affected": "The operator allowed the faults to reach: {names}",
    "server_changes": "Commands that changed the servers",
    "server_changes_partial": "The run did not reach its final audit, so this list may be incomplete.",
    "time_utc": "Time (UTC)",
    "command": "Command",
    # Changes, campaigns and rollouts
    "changed": "Changes to the deployed configuration",
    "changed_lead": (
        "These are the differences from {base}. The affected scenarios ran first; none was deselected because of them."
    ),
    "changed_none": "The copy's files are the same as in the deployed configuration, {base}.",
    "campaign": "Combined faults",
    "campaign_counts": (
        "Episodes: {episodes}. Confirmed faults: {faults} ({rate} per minute and stack). Pairs of faults covered: "
        "{pairs} of {possible}."
    ),
    "campaign_lead": (
        "Each cell counts the episodes in which one of the two faults began during the other, "
        "or within 10 s of its heal."
    ),
    "campaign_saved": "Schedules that did not pass: {files}",
    "shrunk": (
        "Steps before shrinking: {before}; after: {after}. "
        "The result failed {check} in {failures} of {replays} replays: {file}"
    ),
    "shrunk_partly": "The time ran out before every step had been tried.",
    "not_shrunk": "Nothing was shrunk: the failure reproduced in 0 of {replays} replays.",
    "runbook": "Rollout and rollback, step by step",
    "runbook_lead": (
        "These steps were applied to the deployed configuration under load. Before each next step, "
        "the stack had to be healthy and the clients served."
    ),
    "step": "Step",
    "copy_and_run": "Files to copy, then commands",
    "watched": "Held for",
    "step_outage": "Outage",
    "dropped": "Connections dropped",
    "file_of": "{file} of {members}",
    # Upgrades
    "upgrade": "Upgrade from {origin} to {target}",
    "upgrade_safe": "It is safe to upgrade from {origin} to {target}.",
    "upgrade_not_safe": "Do not upgrade from {origin} to {target} yet: {reason}.",
    "upgrade_unproven": "The upgrade from {origin} to {target} is not signed off: {reason}.",
    "because_loss": "confirmed messages were lost; they are counted at the end, so the step is not known",
    "because_failed": "{step} failed",
    "because_not_run": "{step} has no result",
    "because_unfinished": "{step} was not completed",
    "because_undecided": "{step} is undecided",
    "because_accepted": "{step} relies on an accepted deviation",
    "because_run": "every step passed, but the run as a whole did not",
    "because_no_gate": "every step passed, but only “rmqha upgrade” tests the other promises on {target}",
    "gate_on_target": "The other scenarios ran after the upgrade, on RabbitMQ {target}.",
    "programs_before_upgrade": "Versions before the upgrade",
    "step_titled": "step {n} ({title})",
    "step_untitled": "step {n}",
    "step_duration": "Duration",
    "step_longest_outage": "Longest outage",
    "step_not_reached": "not reached",
    "step_unfinished": "not completed",
    "move_data_first": "First move the brokers' data into volumes, or replacing their containers will destroy it.",
    "host_needs": "What the hosts need",
    "data_in_tmpfs": (
        "The data of {hosts} is in a tmpfs, so stopping a broker destroys it. The upgrade needs brokers whose "
        "data is in a named volume or a host folder."
    ),
    "data_in_container": (
        "The data of {hosts} is in no volume of the Compose file, so replacing a container destroys it. One "
        "broker at a time, stop it, copy its data into a named volume with the same owner, and only then mount "
        "that volume."
    ),
    "data_in_anonymous": (
        "The data of {hosts} is at best in an anonymous volume. A broker starts empty after docker compose down, "
        "rm or up --renew-anon-volumes, and also if you mount a new volume without copying the data into it."
    ),
    "need_patch": "Every broker must run at least RabbitMQ {version} before the upgrade to {series}.",
    "need_erlang": "The latest RabbitMQ {series} needs Erlang {minimum} to {newest}.x.",
    "need_unknown_erlang": "The Erlang versions for RabbitMQ {series} are unknown. See its release notes.",
    "erlang_suitable": "Erlang {version} on {hosts} is in that range.",
    "erlang_too_old": "Erlang {version} on {hosts} is too old.",
    "erlang_too_new": "Erlang {version} on {hosts} is too new.",
    "erlang_unknown": "The exact version on {hosts} is unknown; rmqha collect records it.",
    "need_images": (
        "Each image brings its own Erlang. Name the images by their full versions, because a tag such as 4 or "
        "latest can skip a step."
    ),
    "need_packages": (
        "Each host needs repositories with these versions of RabbitMQ and Erlang. Pin both before you add a "
        "repository, because an unpinned install takes the newest and can skip a step. Change Erlang only "
        "together with RabbitMQ: the old broker may not start on the new Erlang."
    ),
    "need_space_compose": (
        "The Compose host needs space for {n} uncompressed backups of every broker's data, on top of "
        "disk_free_limit. The size of the data and the free space are unknown to this run."
    ),
    "need_space_servers": (
        "Each host needs space for {n} uncompressed backups of its broker's data, on top of disk_free_limit."
    ),
    "space_measured": "When collected, {host} needed {needed} and had {free} free on its data disk.",
    "space_lacking": (
        "When collected, {host} needed {needed} but had only {free} free on its data disk: use another disk."
    ),
    "space_unknown": "The sizes on {hosts} are unknown; rmqha collect records them.",
    "changes_to_check": "Breaking changes to check yourself",
    "changes_to_check_lead": (
        "These changes are on the path, and your files do not rule them out. Each version links to the source."
    ),
    "changes_tested": "Breaking changes that the rehearsal tested",
    "n_changes_to_check": (
        "The report lists {n} breaking changes to check yourself, and what a rehearsal does not cover."
    ),
    "n_changes_to_check_one": (
        "The report lists {n} breaking change to check yourself, and what a rehearsal does not cover."
    ),
    "change_tested": "{text} Test: {check}.",
    "change_partly_tested": "{text} Partly tested: {check}.",
    "rehearsed_files": "the new version checked your files",
    "rehearsed_feature_flags": "the copy was upgraded from your servers' flags",
    "rehearsed_store": "the recorded metadata store was checked",
    "rehearsed_policies": "the policies in your definitions were searched for mirroring",
    "rehearsed_declarations": "only the queues in your files were declared",
    "rehearsed_delivery_limits": "only the limits of the copy's queues were compared",
    "uncovered": "What a rehearsal does not cover",
    "uncovered_protocols": "Federation links, and protocols other than AMQP 0-9-1.",
    "uncovered_settings": "Changes to settings whose values are lists or text.",
    "uncovered_scale": "The agreement's load, and the time that your amount of data needs.",
    "uncovered_queues": "Queues that only your applications declare, unless those ran with --app.",
    "impact_stops_upgrade": "Stops the upgrade",
    "impact_breaks_applications": "Breaks applications",
    "impact_changes_behaviour": "Changes behaviour",
    "n_stops_upgrade": "{n} findings stop the upgrade",
    "n_stops_upgrade_one": "{n} finding stops the upgrade",
    "n_breaks_applications": "{n} findings break applications",
    "n_breaks_applications_one": "{n} finding breaks applications",
    "n_changes_behaviour": "{n} findings change behaviour",
    "n_changes_behaviour_one": "{n} finding changes behaviour",
    "more_findings": "verdict.html has {n} more.",
    "see_upgrade": "See the steps and findings of the upgrade, above.",
    "upgrade_runbook": "Runbook of the upgrade",
    "upgrade_runbook_lead": (
        "The rehearsal ran upgrade.sh, which is beside the report, and measured these actions. "
        "Once the upgrade is safe, copy the script, fill in its settings, and run it with --check."
    ),
    "runbook_without_script": (
        "This run predates upgrade.sh. Its commands were never run, and are not safe. Rehearse again to get the script."
    ),
    "replaced_functions": (
        "The rehearsal supplied its own versions of these functions, so it did not test the script's: {names}."
    ),
    "client_pause": (
        "The clients of the replaced queues must pause until the script says that they may use the new queues. "
        "In the rehearsal, that took {seconds}. A longer backlog takes longer."
    ),
    "show_script": "Show upgrade.sh. Run the file and not this text, which is masked.",
    "no_return_of_script": "RabbitMQ supports no downgrade, so the script asks first. A way back needs --full-backup.",
    "runbook_blocked": (
        "Do not follow this runbook yet. Correct what stops the upgrade or breaks applications, and rehearse again. "
        "The copy may have worked around those findings in ways that are not listed here."
    ),
    "runbook_partial": "Do not follow this runbook yet: it does not cover every step of the upgrade.",
    "runbook_unproven": "Do not follow this runbook yet: this run does not sign off the upgrade.",
    "no_return": "POINT OF NO RETURN",
    "no_return_advice": (
        "Back up the data folder of each broker before action {n}. RabbitMQ supports no downgrade, "
        "and feature flags cannot be disabled either."
    ),
    "action": "Action",
    "on_host": "Host: {host}",
    # Promises and demonstrations
    "promises": "Promises and measurements",
    "promises_lead": "A promise must hold on every highly available stack. Each row is one test on the running stack.",
    "own_scenarios": "User-defined scenarios",
    "result": "Result",
    "measured": "Measured value and limit",
    "computed_worst_case": "{value} (computed worst case)",
    "at_most": "{value}, limit {limit}",
    "at_least": "{value}, minimum {limit}",
    "demonstrations": "Demonstrations",
    "demonstration_lead": (
        "A demonstration does something unsafe on purpose, and passes if it observes the resulting loss or outage."
    ),
    "demonstrations_lead": (
        "Demonstrations never count against the stack. If one does not pass, the run cannot be SAFE, "
        "because a real loss could go undetected too."
    ),
    "demonstration": "Demonstration",
    "observed": "Observed",
    "effect": "messages lost: {lost}; outage: {outage}",
    # What was not tested
    "not_tested": "What was not tested",
    "inapplicable": "Scenarios that need another stack or option",
    "scenarios": "Scenarios",
    "untested_in_general": "In general",
    "limits": "Limits of this tool",
    "limit_host": "All members run on one machine, and share its network, disks and clock.",
    "limit_power": (
        "A power cut drops the file system's unsynced writes. A drive's own cache and torn writes are not imitated."
    ),
    "limit_no_power": (
        "Power cuts were not tested. Killing a broker with SIGKILL keeps the page cache, which a power cut loses."
    ),
    # Signatures and checksums
    "signatures": "Signatures",
    "signatures_lead": (
        "By signing, you confirm the result for the stack and the configuration that this document identifies."
    ),
    "signed_tested": "Tested by",
    "signed_reviewed": "Reviewed by",
    "signed_released": "Released by",
    "role": "Role",
    "name": "Name",
    "date": "Date",
    "signature": "Signature",
    "checksums": "Commands and checksums",
    "run_again": "Repeat the run",
    "write_again": "Regenerate this document",
    "verify": "Verify the evidence",
    "verify_lead": (
        "Files of evidence in the run's folder: {files}. In that folder, "
        "the first command must print the checksum shown, and the second must report OK for every file."
    ),
    "verify_none": "The run ended before it wrote its checksums, so its files cannot be verified.",
    "verify_merged": "The evidence is in the folders of the merged runs: {runs}",
    "members": "Members",
    "image": "Image",
    "digest": "Digest",
    "file": "File",
    "sha256": "SHA-256",
}

CHECKS: Mapping[str, str] = {
    "nothing_confirmed_is_lost": "confirmed messages lost",
    "ordinary_clients_lose_nothing": "confirmed messages of the ordinary publisher lost",
    "confirmed_messages_wait": "queued messages lost",
    "publishing_stalls_for_at_most": "longest publishing stall",
    "delivery_stalls_for_at_most": "longest delivery stall",
    "new_connections_are_served_within": "a new connection waited",
    "quiet_clients_are_served_within": "an idle client waited",
    "ordinary_clients_are_served_within": "an ordinary client waited",
    "idle_client_survives": "an idle client stayed connected",
    "silent_client_is_noticed": "an unresponsive client was detected after",
    "one_holder_outside_transitions": "time without exactly one VIP holder",
    "the_vip_is_taken_over": "the VIP failed over after",
    "an_isolated_broker_pauses": "the isolated broker paused after",
    "a_one_way_cut_is_noticed": "the partition was detected after",
    "a_killed_broker_is_marked_down": "HAProxy marked the killed broker down after",
    "a_frozen_broker_is_marked_down": "HAProxy marked the frozen broker down after",
    "served_again": "all clients were served again after",
    "clients_are_served_again": "publishers were served again after",
    "deliveries_flow_again": "deliveries resumed after",
    "publishers_are_let_on": "publishers were unblocked after",
    "joined_again": "the node rejoined after",
    "whole_again": "the cluster was healthy after",
    "loss_is_seen": "messages lost on purpose",
    "application_publishes_again": "the application published again after",
    "application_consumes_again": "the application consumed again after",
    "application_loses_nothing": "messages of the application lost",
}

PHASES: Mapping[str, str] = {
    "brokers notice": "brokers notice",
    "new leader": "new leader",
    "balancer notices": "balancer notices",
    "VIP moves": "VIP moves",
    "client notices": "client notices",
    "reconnect": "publisher reconnects",
    "first confirm": "first confirm",
    "consumer reconnects": "consumer reconnects",
    "first delivery": "first delivery",
    "fault lasts": "fault lasts",
    "healing": "stack recovers",
    "brokers down": "brokers are down",
    "brokers start": "brokers start",
    "missing messages": "waiting for missing messages",
    "not served again": "waiting when the workload ended",
}
