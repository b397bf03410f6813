"""The steps that start a stack, and the checks that it has come up as its files describe."""
