# shellcheck shell=bash
# The dashboard's lints and browser tests. CHROMIUM names a browser that is not on PATH.

has_chromium() { command -v "${CHROMIUM:-chromium}" || command -v chromium-browser || command -v google-chrome; }

has_node_20() { npm --version && node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)'; }

ensure_browser() {
    require "Chromium" "chromium fonts-inter" has_chromium
    require "Python" python3 python3 -c 'import sqlite3'
    require "LibreOffice Calc" libreoffice-calc-nogui soffice --version
    ensure_npm_packages
}

ensure_npm_packages() {
    require "Node.js, version 20 or later, with npm" "nodejs npm" has_node_20
    if [ package-lock.json -nt node_modules/.package-lock.json ]; then
        say "installing npm packages"
        npm ci --loglevel=error --no-audit --no-fund
    fi
}

# Needs the debug binary and the examples.
test_browser() {
    npm run --silent lint
    npm test --silent
}
