"""Writes upgrade.sh, which the operator runs and the rehearsal too. The .sh files here are its fixed parts."""
