"""The servers' sections of the reports. The core loads them for a run on servers."""
