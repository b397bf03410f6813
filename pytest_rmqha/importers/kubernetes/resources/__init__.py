"""Reads and edits Kubernetes resources, and the values of Helm charts."""
