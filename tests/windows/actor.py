"""Runs an actor of `system.clients` under Wine, where appending to a file can overwrite another process's line."""

import json
import os
import runpy
import socket
import sys
from pathlib import Path

from system import history


def record(_folder, event, **fields):
    with socket.create_connection(("127.0.0.1", int(os.environ["SYSTEM_HISTORY_PORT"]))) as scribe:
        scribe.sendall(f"{json.dumps({'event': event, **fields})}\n".encode())
        # It closes the connection once it has written the event.
        scribe.recv(1)


Path(f"{sys.argv[2]}.pid").write_text(str(os.getpid()))
history.record = record
runpy.run_module("system.clients", run_name="__main__")
