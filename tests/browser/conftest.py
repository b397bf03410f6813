"""Provides a page in the system's Chromium, which is cut off from the network."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, Request, expect, sync_playwright

from scripts.picture import BROWSERS

TIMEOUT_MS = 60_000


def require_program(*names: str) -> str:
    """Return the first of these programs that is installed. Without one, skip the test, or fail it in CI."""
    for name in names:
        if path := shutil.which(name):
            return path
    reason = f"needs {' or '.join(names)} on the PATH; `make browser` installs it"
    if os.environ.get("REQUIRE_BROWSER"):
        pytest.fail(reason)
    pytest.skip(reason)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    executable = require_program(*BROWSERS)
    require_program("npx")
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=executable)


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """Provide a page, and fail if it requests anything but the local files that the test itself opens."""
    outside_urls = []

    def check_request(request: Request) -> None:
        is_embedded = request.url.startswith(("data:", "blob:"))
        is_navigation = request.is_navigation_request() and request.frame.parent_frame is None
        is_opened_file = is_navigation and request.url.startswith("file:")
        if not is_embedded and not is_opened_file:
            outside_urls.append(request.url)

    with browser.new_context(offline=True) as context:
        context.set_default_timeout(TIMEOUT_MS)
        context.on("request", check_request)
        yield context.new_page()
    assert outside_urls == []
