"""Chapter 7: balancers and the VIP."""
