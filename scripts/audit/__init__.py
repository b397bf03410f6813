"""The audit behind ``make audit``, which proves that no promise passes without its load and its fault."""
