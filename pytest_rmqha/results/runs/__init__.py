"""The settings and the folder of a run, and how runs are sharded, resumed, merged and compared."""
