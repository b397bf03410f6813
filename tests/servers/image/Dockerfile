# Imitates a Debian server: systemd, sshd, sudo, and the packages' own units. BASE is a shipped broker image.
ARG BASE
FROM ${BASE}
RUN apt-get update -qq \
 && apt-get install -y -qq --no-install-recommends \
      systemd systemd-sysv dbus openssh-server sudo nftables haproxy keepalived procps curl socat python3 \
 && rm -rf /var/lib/apt/lists/* /etc/ssh/ssh_host_* /usr/sbin/policy-rc.d \
 && useradd --create-home --shell /bin/bash --password '*' ops \
 && echo 'ops ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ops \
 && systemctl disable rabbitmq-server haproxy keepalived \
 && systemctl mask getty.target console-getty.service systemd-udevd.service systemd-sysctl.service \
      systemd-modules-load.service systemd-binfmt.service proc-sys-fs-binfmt_misc.automount systemd-pstore.service \
      systemd-random-seed.service systemd-remount-fs.service systemd-journald-audit.socket dev-hugepages.mount \
      sys-kernel-config.mount sys-kernel-debug.mount sys-kernel-tracing.mount sys-fs-fuse-connections.mount \
      apt-daily.timer apt-daily-upgrade.timer fstrim.timer e2scrub_all.timer e2scrub_reap.service logrotate.timer
COPY start-server /usr/local/bin/start-server
STOPSIGNAL SIGKILL
ENTRYPOINT ["sh", "/usr/local/bin/start-server"]
