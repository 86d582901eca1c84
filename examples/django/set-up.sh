#!/bin/sh
# Creates the shop's tables and its outbox, the bank's quota, and a cap on the backlog of views.
set -eu
python manage.py migrate --run-syncdb
orchestrator outbox ddl --for sqlite |
    python -c 'import sqlite3, sys; sqlite3.connect("shop.db").executescript("PRAGMA journal_mode = wal;" + sys.stdin.read())'
orchestrator limits set bank --queue plain/payments --window 10/1s --window 10000/1d
orchestrator queues set plain/views --max-backlog 10000
