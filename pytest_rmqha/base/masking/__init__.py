"""Masks passwords and other secrets in all output, by the keyword before them and by their value.

Text is also masked unless it is known to be harmless. A password can be a number, so a number is harmless only after
the name of a quantity. Stored digests and the ``value`` of a known failure depend on the lists in ``harmless``. If an
ordinary word is masked, add it there.
"""
