"""The texts of the sign-off document, by language."""
