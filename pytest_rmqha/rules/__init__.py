"""The defects that configuration files can have, each beside its evidence and its edit. ``catalogue`` lists them."""
