#!/bin/sh
# Creates the shop's tables, the bank's quota, and a cap on the backlog of views.
set -eu
python manage.py migrate --run-syncdb
python -c 'import sqlite3; sqlite3.connect("shop.db").execute("PRAGMA journal_mode = wal")'
export ACTA_URL=sqlite:shop.db.acta
orchestrator limits set bank --queue plain/payments --window 10/1s --window 10000/1d
orchestrator queues set plain/views --max-backlog 10000
