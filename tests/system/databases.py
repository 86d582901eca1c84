"""The former home of these names, from which tests/upgrade imports them."""

from support.postgres import ENVIRONMENT, Postgres, sql  # noqa: F401
