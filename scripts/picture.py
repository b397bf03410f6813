"""``python -m scripts.picture RUN_FOLDER`` saves the top of that run's sign-off document as the README's picture."""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

PICTURE = Path(__file__).resolve().parents[1] / "docs" / "report.png"
BROWSERS = ("chromium", "chromium-browser", "google-chrome")
BROWSER_OPTIONS = (
    "--headless",
    "--window-size=1100,830",
    "--hide-scrollbars",
    "--disable-gpu",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)


def find_browser() -> str:
    for name in BROWSERS:
        if path := shutil.which(name):
            return path
    raise SystemExit(f"picture: found no browser on PATH. Install one of {', '.join(BROWSERS)}.")


def take_screenshot(page: Path, target: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        screenshot = Path(folder) / target.name
        command = [find_browser(), *BROWSER_OPTIONS, f"--user-data-dir={folder}", f"--screenshot={screenshot}"]
        if os.geteuid() == 0:
            command.append("--no-sandbox")  # Chromium does not start as root otherwise
        result = subprocess.run([*command, page.resolve().as_uri()], capture_output=True, text=True, timeout=120)
        if not screenshot.is_file():
            raise SystemExit(f"picture: the browser saved no screenshot:\n{result.stderr}")
        shutil.copyfile(screenshot, target)


def main() -> None:
    parser = argparse.ArgumentParser(prog="picture", description=__doc__)
    parser.add_argument("run_folder", type=Path)
    page = parser.parse_args().run_folder / "verdict.html"
    if not page.is_file():
        parser.error(f"{page} does not exist. Name the folder of a finished run, such as reports/RUN.")
    take_screenshot(page, PICTURE)
    print(PICTURE)


if __name__ == "__main__":
    main()
