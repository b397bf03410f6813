"""Words and draws the results for the terminal, the HTML report, Allure and CI, in each language."""
