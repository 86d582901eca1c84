# shellcheck shell=bash
# The manual: its site, its links and its Python and TypeScript examples.

mdbook_version=0.5.2
lychee_version=0.23.0

# Usage: ensure_site_program NAME VERSION. Installs it from conda-forge, or else with cargo.
# It stays off the PATH, where its dependencies would hide the programs that other stages use.
ensure_site_program() {
    local folder=${target:?}/tools/$1-$2
    [ ! -x "$folder/bin/$1" ] || return 0
    say "installing $1"
    if has_micromamba; then
        conda_environment "$1-$2" "$1=$2" >/dev/null
    else
        cargo install --locked --root "$folder" --version "$2" "$1"
    fi
}

ensure_site_tools() {
    local folder=$target/tools/site-python
    site_python=$folder/bin/python
    ensure_site_program mdbook $mdbook_version
    ensure_npm_packages
    ensure_typescript_client
    python_stamp=$(cksum site/requirements.txt) ensure_python_packages "$folder" --requirement site/requirements.txt
}

ensure_manual_tools() {
    ensure_site_tools
    ensure_site_program lychee $lychee_version
}

# Needs ensure_site_tools, and the binary in ACTA_TEST_ORCHESTRATOR.
build_site() {
    local book=$target/tmp/book rustdoc=
    [ ! -f "$target/doc/acta/index.html" ] || rustdoc=rustdoc/acta/index.html
    rm -rf "$book" "$target/site"
    PYTHONUTF8=1 PYTHONPATH=tests "$site_python" site/assemble.py "$book" ${rustdoc:+"$rustdoc"}
    MDBOOK_LOG=warn "$target/tools/mdbook-$mdbook_version/bin/mdbook" build "$book" --dest-dir "$target/site"
    # A link, because the stage `docs` may be rewriting that folder.
    [ -z "$rustdoc" ] || ln -s ../doc "$target/site/rustdoc"
}

# Links and anchors, first as the repository shows them and then in the site. Links to other hosts are not followed.
check_links() {
    local lychee=("$target/tools/lychee-$lychee_version/bin/lychee" --offline --include-fragments --no-progress --files-from -)
    find . \( -name '.?*' -o -name node_modules -o -name target -o -name dist -o -samefile "$target" \) -prune \
        -o -name '*.md' -print | "${lychee[@]}"
    # The page for missing files is served from any address, so its links start at the root.
    find "$target/site" -name '*.html' ! -name 404.html | "${lychee[@]}" --exclude /site/rustdoc/
}

# Needs ensure_manual_tools, ensure_browser, both clients and the debug binary.
test_manual() {
    local python=${python_client:?}/bin/python
    MYPYPATH=tests "$python" -m mypy --strict --follow-imports=silent --implicit-reexport --untyped-calls-exclude=support \
        --python-executable "$site_python" --cache-dir "$target/tools/site-python/mypy-cache" site/*.py
    build_site
    check_links
    npm run --prefix clients/typescript --silent build -- --noCheck
    ACTA_TEST_SITE=$target/site "$python" -m pytest --quiet tests/manual
    node --test --test-reporter=spec tests/manual/search.test.js
}
