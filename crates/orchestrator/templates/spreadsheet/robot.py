"""Process one row: read it from stdin, write the result to a file, and report the outcome by exit code."""

import json
import os
import sys
from pathlib import Path

TAX_PERCENT = {"DE": 19, "FR": 20, "NL": 21}

# This exit code says that the row itself is wrong, and fails it at once. Any other failure is retried.
BUSINESS_EXCEPTION = 65


def main() -> int:
    row = json.load(sys.stdin.buffer)
    country, cents = row["country"], row["cents"]
    if country not in TAX_PERCENT:
        write_result({"code": "unknown-country", "message": f"no tax rate for {country}"})
        return BUSINESS_EXCEPTION
    write_result({"total": cents + cents * TAX_PERCENT[country] // 100})
    return 0


def write_result(result: object) -> None:
    Path(os.environ["ACTA_RESULT_FILE"]).write_text(json.dumps(result))


if __name__ == "__main__":
    sys.exit(main())
