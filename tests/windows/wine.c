/* Stands in for bcryptprimitives.dll, which Wine 8 lacks, and corrects two more faults of Wine in the program that loads it.
   Node.js does not import that library, so it gets this one as its winmm.dll. */

#define WIN32_LEAN_AND_MEAN
#include <windows.h>
#include <ntsecapi.h>
#include <string.h>

__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *bytes, SIZE_T count) { return RtlGenRandom(bytes, (ULONG)count); }

/* All that Node.js imports from winmm.dll. */
__declspec(dllexport) DWORD WINAPI timeGetTime(void) { return GetTickCount(); }

/* Rust unlocks a file twice. Windows answers the second call with ERROR_NOT_LOCKED, and Wine with ERROR_LOCK_VIOLATION. */
static BOOL WINAPI unlock_file(HANDLE file, DWORD from_low, DWORD from_high, DWORD count_low, DWORD count_high) {
    BOOL is_done = UnlockFile(file, from_low, from_high, count_low, count_high);
    if (!is_done && GetLastError() == ERROR_LOCK_VIOLATION) SetLastError(ERROR_NOT_LOCKED);
    return is_done;
}

/* Wine's VirtualAlloc2 refuses MEM_RESERVE_PLACEHOLDER, so V8 aborts at its start. It manages without the function. */
static FARPROC WINAPI get_proc_address(HMODULE module, LPCSTR name) {
    return !IS_INTRESOURCE(name) && strcmp(name, "VirtualAlloc2") == 0 ? NULL : GetProcAddress(module, name);
}

static BOOL replace_import(const char *name, void *replacement) {
    BYTE *program = (BYTE *)GetModuleHandleW(NULL);
    IMAGE_NT_HEADERS *headers = (IMAGE_NT_HEADERS *)(program + ((IMAGE_DOS_HEADER *)program)->e_lfanew);
    IMAGE_DATA_DIRECTORY table = headers->OptionalHeader.DataDirectory[IMAGE_DIRECTORY_ENTRY_IAT];
    void **imports = (void **)(program + table.VirtualAddress);
    void *original = (void *)GetProcAddress(GetModuleHandleW(L"kernel32"), name);
    for (DWORD index = 0; index < table.Size / sizeof(void *); index++) {
        DWORD protection;
        if (imports[index] != original) continue;
        if (!VirtualProtect(&imports[index], sizeof(void *), PAGE_READWRITE, &protection)) return FALSE;
        imports[index] = replacement;
        VirtualProtect(&imports[index], sizeof(void *), protection, &protection);
    }
    return TRUE;
}

BOOL WINAPI DllMain(HINSTANCE self, DWORD reason, void *reserved) {
    if (reason != DLL_PROCESS_ATTACH) return TRUE;
    return replace_import("UnlockFile", unlock_file) && replace_import("GetProcAddress", get_proc_address);
}
