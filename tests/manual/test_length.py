"""Keeps the part of the manual that a newcomer reads short. Code counts as words too."""

import pytest
from pages import GUIDES, Page


@pytest.mark.parametrize("page", GUIDES, ids=str)
def test_a_page_is_short(page: Page) -> None:
    words = len(page.text.split())
    assert words <= 1_500


def test_all_pages_together_are_short() -> None:
    words = sum(len(page.text.split()) for page in GUIDES)
    assert words <= 18_000
