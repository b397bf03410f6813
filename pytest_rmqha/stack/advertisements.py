"""The nftables matches for VRRP advertisements."""

from __future__ import annotations

VRRP_PROTOCOL = 112
AH_PROTOCOL = 51
ROUTER_ID_BIT = {VRRP_PROTOCOL: 8, AH_PROTOCOL: 200}
"""The bit at which an advertisement has its virtual router id, by IP protocol. ``auth_type AH`` puts a header first."""
FIELD_BITS = 8  # of the virtual router id, and of the priority that follows it


def match_advertisements(router_id: int | None) -> list[str]:
    """Return the matches for the advertisements of one virtual router, or of all."""
    if router_id is None:
        return [f"ip protocol {protocol}" for protocol in ROUTER_ID_BIT]
    return [_match_router(protocol, router_id) for protocol in ROUTER_ID_BIT]


def match_lower_priorities(router_id: int, priority: int) -> list[str]:
    """Return the matches for those advertisements of one virtual router whose priority is below this one."""
    matches = []
    for protocol, bit in ROUTER_ID_BIT.items():
        matches.append(f"{_match_router(protocol, router_id)} @th,{bit + FIELD_BITS},{FIELD_BITS} < {priority}")
    return matches


def _match_router(protocol: int, router_id: int) -> str:
    # "@th,200,8" is the 8 bits from bit 200 of the transport header.
    return f"ip protocol {protocol} @th,{ROUTER_ID_BIT[protocol]},{FIELD_BITS} {router_id}"
