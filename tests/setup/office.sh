# shellcheck shell=bash
# The tests in tests/office, with a real spreadsheet, mail server and terminal.

# `soffice` also exists where only another part of LibreOffice is installed.
has_calc() { [ -e "$(dirname "$(realpath "$(command -v soffice)")")/libsclo.so" ]; }

ensure_libreoffice() {
    require "LibreOffice Calc" libreoffice-calc-nogui has_calc
    expose soffice
}

# Usage: test_office BINARY. Needs ensure_libreoffice, and ensure_python_client, which installs aiosmtpd.
test_office() {
    local python=${python_client:?}/bin/python ruff=(--no-cache --config clients/python/pyproject.toml tests/office)
    "$python" -m ruff check "${ruff[@]}" &&
        "$python" -m ruff format --check "${ruff[@]}" &&
        ACTA_TEST_ORCHESTRATOR=$(realpath "$1") "$python" -m pytest --quiet tests/office
}
