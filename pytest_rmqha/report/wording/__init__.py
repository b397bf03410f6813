"""Words the results once, for the terminal, the HTML report and CI."""
