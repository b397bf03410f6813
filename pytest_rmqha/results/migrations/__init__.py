"""All that knows how earlier versions stored a run. ``chain.parse_manifest`` is the only way in."""
