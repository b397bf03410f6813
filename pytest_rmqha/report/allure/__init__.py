"""Writes the results for Allure."""
