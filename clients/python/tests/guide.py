"""Runs the examples in the Python guide."""

import re

from support import REPOSITORY, run


def check_guide(python, url):
    guide = (REPOSITORY / "docs/reference/python.md").read_text(encoding="utf-8")
    examples = re.findall(r"```python\n(.*?)```\n\n```text\n(.*?)```", guide, re.DOTALL)
    assert len(examples) == guide.count("```python") > 0
    for code, output in examples:
        assert run(python, "-I", "-c", code, ACTA_URL=url) == output


def sentry_recipe():
    guide = (REPOSITORY / "docs/reference/python.md").read_text(encoding="utf-8")
    return re.search(r"```py\n(import logging\nimport acta\nimport sentry_sdk\n.*?)```", guide, re.DOTALL)[1]
