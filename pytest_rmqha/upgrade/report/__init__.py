"""The upgrade's sections of the reports. The core loads them for a run that has the record of a step."""
