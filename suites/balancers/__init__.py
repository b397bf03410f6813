"""HAProxy, keepalived and the VIP."""
