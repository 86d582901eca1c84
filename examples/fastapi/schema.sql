CREATE TABLE orders (
    id       uuid PRIMARY KEY,
    customer text NOT NULL,
    amount   numeric NOT NULL CHECK (amount > 0),
    shipped  boolean NOT NULL DEFAULT false
);
