"""The keys of Compose, in any version of the format. They tell a file without ``services`` from another program's."""

TOP_LEVEL_KEYS = frozenset({"configs", "include", "name", "networks", "secrets", "version", "volumes"})
_SERVICE_KEYS = """
annotations attach blkio_config build cap_add cap_drop cgroup cgroup_parent command configs container_name cpu_count
cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset credential_spec depends_on
deploy develop device_cgroup_rules devices dns dns_opt dns_search dockerfile domainname entrypoint env_file
environment expose extends external_links extra_hosts gpus group_add healthcheck hostname image init ipc isolation
label_file labels links log_driver log_opt logging mac_address mem_limit mem_reservation mem_swappiness
memswap_limit net network_mode networks oom_kill_disable oom_score_adj pid pids_limit platform ports post_start
pre_start pre_stop privileged profiles pull_policy read_only restart runtime scale secrets security_opt shm_size
stdin_open stop_grace_period stop_signal storage_opt sysctls tmpfs tty ulimits user userns_mode uts volume_driver
volumes volumes_from working_dir
"""
SERVICE_KEYS = frozenset(_SERVICE_KEYS.split())
