"""Where hosts and services come from, and what scenarios can ask of them."""
