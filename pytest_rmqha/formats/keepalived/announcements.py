"""Reads how often the holder of a VIP announces it again with gratuitous ARP."""

from __future__ import annotations

from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance

RECOMMENDED_GARP_REFRESH = 5  # seconds


def read_garp_refresh(instance: VrrpInstance) -> float:
    """Return the instance's ``garp_master_refresh`` in seconds, or 0.0 if it never repeats its announcement."""
    setting = instance.garp_refresh
    if setting is None or not setting.value.isdecimal():
        return 0.0
    return float(setting.value)
