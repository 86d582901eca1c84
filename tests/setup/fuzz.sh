# shellcheck shell=bash
# The fuzz targets in crates/acta-fuzz.

# Usage: test_fuzz [TARGET...]. Each runs for ACTA_FUZZ_SECONDS. The corpus and failing inputs stay in the target directory.
test_fuzz() {
    local work name seed count targets=("$@") failed=()
    require_programs g++ c++ g++
    ensure_cargo_tool fuzz
    work=$(realpath -m "${CARGO_TARGET_DIR:-target}/fuzz")
    if [ $# -eq 0 ]; then
        mapfile -t targets < <(basename -s .txt crates/acta-fuzz/seeds/*.txt)
    fi
    # No sanitizer: it needs a nightly compiler, and the parsers have no unsafe code.
    CARGO_PROFILE_RELEASE_OPT_LEVEL=1 cargo fuzz build --fuzz-dir crates/acta-fuzz --target-dir "$work" \
        --sanitizer none --codegen-units 16
    for name in "${targets[@]}"; do
        say "fuzzing $name"
        mkdir -p "$work/corpus/$name" "$work/failures"
        count=0
        # A seed is one line, with ¶ for a line break.
        while IFS= read -r seed; do
            count=$((count + 1))
            printf %s "${seed//¶/$'\n'}" >"$work/corpus/$name/seed-$count"
        done <"crates/acta-fuzz/seeds/$name.txt"
        env ACTA_FUZZ="$name" "$work"/*/release/acta-fuzz "$work/corpus/$name" -artifact_prefix="$work/failures/$name-" \
            -max_total_time="${ACTA_FUZZ_SECONDS:-600}" -max_len=1024 -timeout=10 -verbosity=0 -print_funcs=0 -print_final_stats=1 ||
            failed+=("$name")
    done
    if [ ${#failed[@]} -gt 0 ]; then
        echo "error: ${failed[*]} failed; repeat with ACTA_FUZZ=TARGET cargo run -p acta-fuzz $work/failures/FILE" >&2
        return 1
    fi
}
