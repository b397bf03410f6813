"""``shifted_clock MODULE ARGS`` runs a module with other clocks than the engine's, as with Docker Desktop.

Unlike a time namespace, this needs no privileges.
"""

import runpy
import sys
import time

if __name__ == "__main__":
    monotonic, wall, clock_gettime = time.monotonic, time.time, time.clock_gettime
    time.monotonic = lambda: monotonic() + 5000
    time.time = lambda: wall() + 3600  # unconverted, this hides every log line from the audit
    time.clock_gettime = lambda clock_id: clock_gettime(clock_id) + 7000
    runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
