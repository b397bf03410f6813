"""Brings the manifests of earlier formats up to date."""
