"""Chapter 4: stopping and starting the cluster."""
