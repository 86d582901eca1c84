"""`python -m acta` is `acta-worker`."""

from ._command.command import main

if __name__ == "__main__":
    raise SystemExit(main())
