"""The pytest plugin's implementation: hooks, markers, fixtures, selection and order of tests, and live output."""
