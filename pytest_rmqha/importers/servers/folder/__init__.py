"""Finds each server's files in a folder, however it is laid out."""
