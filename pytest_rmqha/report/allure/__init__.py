"""Writes the results for Allure.

The verdict is one more test. It has *passed* if the run is SAFE, has *failed* if it is NOT SAFE, and is otherwise
*broken*. A failed promise is in the category of its cause, and other results are in these:

- Product: the verdict NOT SAFE, and failed tests that are no promises.
- Infrastructure: a stack that did not start, or a tool that did not respond.
- Run: the verdicts UNDECIDED and INCOMPLETE.
- Harness: undecided tests, faults that were not injected or not healed, and unexpected errors.
"""
