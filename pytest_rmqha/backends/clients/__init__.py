"""The clients that both back ends use: for the management API, HAProxy, the tunnel and the load client."""
