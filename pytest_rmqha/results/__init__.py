"""What a run produced, as data and as files: the verdict, exit code, metrics, manifest, merges and comparisons."""
