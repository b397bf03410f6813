"""Imports Kubernetes resources from their files. Nothing here contacts a Kubernetes cluster."""
