"""Add two jobs, as your application would."""

from jobs import add_tax

for number, country in [("INV-1", "DE"), ("INV-2", "FR")]:
    # With a unique key, running this again adds nothing.
    added = add_tax.using(key=number, unique=True).enqueue(country, cents=10_000)
    print(number, "added" if added.created else "already exists")
