"""The lifecycle of a run's stack: creation from the settings, bring-up, monitoring and teardown."""
