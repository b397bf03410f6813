"""Runs the ``rmqha`` command as ``python -m pytest_rmqha.cli``."""

import sys

from pytest_rmqha.cli import main

sys.exit(main())
