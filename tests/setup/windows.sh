# shellcheck shell=bash
# Builds the Windows binary, and runs tests/windows under Wine.

windows_target=x86_64-pc-windows-gnu

ensure_wine() {
    require_programs "wine wine64" wine wineserver
    require_programs gcc-mingw-w64-x86-64-win32 x86_64-w64-mingw32-{ar,as,dlltool,gcc}
    ensure_target $windows_target
    WINEPREFIX=$(realpath -m "${CARGO_TARGET_DIR:-target}/tools/wine")
    # Without the overrides, Wine offers to download Mono and Gecko, and adds entries to the desktop's menus.
    export WINEPREFIX WINEDEBUG=-all,err+all WINEDLLOVERRIDES='mscoree,mshtml,winemenubuilder.exe=;bcryptprimitives=n'
    [ -d "$WINEPREFIX/drive_c" ] || { wine wineboot --init 2>/dev/null && wineserver --wait; }
    x86_64-w64-mingw32-gcc -shared -Wall -Werror tests/windows/wine.c -ladvapi32 \
        -o "$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll"
}

# Needs ensure_python_client. Arguments go to pytest.
test_windows() {
    ensure_wine
    cargo build --locked --target $windows_target --package orchestrator
    # Wine's services would otherwise start with the first command, and hold its output open.
    wineserver --persistent
    trap 'wineserver --kill' EXIT
    wine wineboot >/dev/null 2>&1
    ACTA_TEST_ORCHESTRATOR=$(realpath "${CARGO_TARGET_DIR:-target}/$windows_target/debug/orchestrator.exe") \
        "${python_client:?}/bin/python" -m pytest --quiet tests/windows "$@"
}
