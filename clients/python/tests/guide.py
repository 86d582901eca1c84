"""Runs the examples of the Python reference, and whole programs that use the rest of the client."""

import inspect
import re

import acta
from support import REPOSITORY, run


def check_guide(python, url):
    for page in ("docs/reference/python.md", "clients/python/tests/programs.md"):
        text = (REPOSITORY / page).read_text(encoding="utf-8")
        examples = re.findall(r"```python\n(.*?)```\n\n```text\n(.*?)```", text, re.DOTALL)
        assert len(examples) == text.count("```python") > 0
        for code, output in examples:
            assert run(python, "-I", "-c", code, ACTA_URL=url) == output


def example_of(documented):
    return re.search(r"```python\n(.*?)```", inspect.getdoc(documented), re.DOTALL)[1]


def sentry_recipe():
    return example_of(acta.Middleware)
