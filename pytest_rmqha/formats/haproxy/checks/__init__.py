"""Reads HAProxy's health checks of its servers, and the pages with which others check HAProxy."""
