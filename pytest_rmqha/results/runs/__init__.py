"""The folder and the manifest of a run, and how runs are sharded, resumed and merged."""
