"""A shop that saves each order together with the job that ships it."""

import os
from decimal import Decimal
from uuid import UUID, uuid4

from fastapi import FastAPI, HTTPException
from psycopg import AsyncConnection
from psycopg.errors import CheckViolation
from pydantic import BaseModel, Field

import acta

# The shop's tables are in the same database as the ledger.
DATABASE_URL = os.environ["ACTA_URL"]

client = acta.AsyncClient(timeout=5, wake=True)
queue = client.queue("plain/shop")
worker = acta.Worker(queue, concurrency=8)


class Order(BaseModel):
    customer: str = Field(pattern=r"^[\w .-]{1,100}$")
    amount: Decimal


class OrderStatus(BaseModel):
    id: UUID
    shipped: bool


async def charge(order_id: UUID, amount: Decimal) -> str:
    """Stands for a payment provider. The order's id would be the request's idempotency key."""
    return f"receipt for {amount} on {order_id}"


@worker.task(max_attempts=5, timeout=30)
async def ship(order_id: UUID, amount: Decimal) -> str:
    # If the update below fails, the next attempt gets this result without another charge.
    receipt = await acta.current_item().aio.step("charge", lambda: charge(order_id, amount))
    async with await AsyncConnection.connect(DATABASE_URL) as connection:
        await connection.execute("UPDATE orders SET shipped = true WHERE id = %s", [order_id])
    return receipt


@worker.task
async def count_unshipped() -> int:
    async with await AsyncConnection.connect(DATABASE_URL) as connection:
        row = await (await connection.execute("SELECT count(*) FROM orders WHERE NOT shipped")).fetchone()
    return int(row[0]) if row else 0


worker.schedule("unshipped-orders", "0 6 * * *", count_unshipped.item(), timezone="Europe/Berlin")

app = FastAPI()


@app.post("/orders", status_code=201)
async def place(order: Order) -> OrderStatus:
    order_id = uuid4()
    try:
        # One transaction: an order that the database refuses leaves no job.
        async with await AsyncConnection.connect(DATABASE_URL) as connection:
            await ship.using(lane=order.customer).enqueue_in_async(connection, order_id, order.amount)
            await connection.execute("INSERT INTO orders VALUES (%s, %s, %s)", [order_id, order.customer, order.amount])
    except CheckViolation:
        raise HTTPException(422, "the amount must be positive") from None
    return OrderStatus(id=order_id, shipped=False)


@app.get("/orders/{order_id}")
async def show(order_id: UUID) -> OrderStatus:
    async with await AsyncConnection.connect(DATABASE_URL) as connection:
        row = await (await connection.execute("SELECT shipped FROM orders WHERE id = %s", [order_id])).fetchone()
    if row is None:
        raise HTTPException(404, "there is no such order")
    return OrderStatus(id=order_id, shipped=row[0])
