"""The server's rules for attachments, so that a bad one is neither sent nor saved."""

import re
from collections.abc import Collection

MAX_BYTES = 100 << 20
MAX_COUNT = 100

_MAX_NAME_BYTES = 255
# The directional controls can disguise an extension.
_FORBIDDEN = re.compile(r'[\x00-\x1f\x7f-\x9f/\\:*?"<>|\u202a-\u202e\u2066-\u2069\ud800-\udfff]')
_DEVICE = re.compile(r"(CON|PRN|AUX|NUL|CONIN\$|CONOUT\$|(COM|LPT)[0-9¹²³])\s*(\..*)?", re.IGNORECASE | re.DOTALL)


def check_name(name: object) -> None:
    if not isinstance(name, str):
        fault = "must be text"
    elif _FORBIDDEN.search(name):
        fault = 'is a name, not a path, and may have neither control characters nor any of / \\ : * ? " < > |'
    elif not 0 < len(name.encode()) <= _MAX_NAME_BYTES:
        fault = f"must have 1 to {_MAX_NAME_BYTES} bytes"
    elif name.endswith((".", " ")):
        fault = "may not end with a dot or a space"
    elif _DEVICE.fullmatch(name):
        fault = "is reserved on Windows"
    else:
        return
    raise ValueError(f"invalid file name {name!r}: it {fault}")


def check_size(name: str, size: int) -> None:
    if size > MAX_BYTES:
        raise ValueError(f"{name} is larger than {MAX_BYTES >> 20} MiB; split it, or put its address in the payload")


def check_together(names: Collection[str]) -> None:
    """For the inputs of one job, or the results of one claim."""
    if len(names) > MAX_COUNT:
        raise ValueError(f"there are {len(names)} files, and at most {MAX_COUNT} are allowed; put them in an archive")
    seen = set()
    for name in names:
        if name.lower() in seen:
            raise ValueError(f"two files are named {name!r}, ignoring letter case; rename one")
        seen.add(name.lower())
