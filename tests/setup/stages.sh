# shellcheck shell=bash
# The stages of ./test.

# These need the tools, the debug binary and the database servers.
test_stages="rust robots browser python typescript scenarios manual packages system office"
# shellcheck disable=SC2034 # ./test lists them.
all_stages="format lints build tools dependencies scripts docs $test_stages"

stage() {
    case $1 in
    format)
        require_component fmt rustfmt
        cargo fmt --all --check
        ;;
    lints)
        require_component clippy clippy
        cargo clippy --workspace --all-targets --all-features -- -D warnings
        ;;
    build) build_workspace --tests ;;
    tools) ensure_tools ;;
    dependencies) check_dependencies ;;
    scripts) check_scripts ;;
    docs)
        # It runs beside tests with short leases.
        nice cargo test --workspace --all-features --doc
        RUSTDOCFLAGS="-D warnings" nice cargo doc --workspace --all-features --no-deps --quiet
        ;;
    rust) run_tests ;;
    robots)
        # The tests of the worker's state machine use no provider.
        local skipped=(--skip worker::tests --skip worker::properties)
        for provider in file postgres; do
            say "robots on $provider"
            ACTA_TEST_PROVIDER=$provider run_tests run:: worker:: "${skipped[@]}"
        done
        say "robots through a server"
        ACTA_TEST_PROVIDER=server run_tests worker:: importing:: attaching:: "${skipped[@]}"
        ;;
    browser) test_browser ;;
    python) test_python_client ;;
    typescript) test_typescript_client ;;
    scenarios) test_both_clients ;;
    manual) test_manual ;;
    packages) test_packages "${target:?}/debug/orchestrator" ;;
    system) test_system "$target/debug/orchestrator" ;;
    office) test_office "$target/debug/orchestrator" ;;
    client-packages) test_client_packages ;;
    *) return 2 ;;
    esac
}

run_all_stages() {
    run_side_by_side stage "format lints build" "tools dependencies scripts"
    if has_failed; then return; fi
    # Everything is installed by now. This exports the tools' paths, which a stage cannot do.
    ensure_tools
    start_databases
    # Alone, because these tests fill both cores, and some measure the shared PostgreSQL server.
    run_in_turn stage rust
    # `typescript`, `scenarios` and `manual` all rebuild the client's dist/.
    # The busiest stages share a list, so they never overlap.
    run_side_by_side stage "browser packages docs" "python system office" "robots typescript scenarios manual"
}

run_chosen_stages() {
    local name
    for name in "$@"; do
        if [[ " $test_stages " == *" $name "* ]]; then
            ensure_tools
            build_workspace
            start_databases
            break
        fi
    done
    run_in_turn stage "$@"
}
