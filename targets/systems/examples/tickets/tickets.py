"""A ticket shop on FastAPI and PostgreSQL: tickets.py migrate, or tickets.py serve IP PORT. PGHOST names the database server.

The variable BUG plants one race:

lost-update        An update of an event reads the row without a lock, and writes all columns.
double-redemption  A redemption checks the coupon without a lock.
last-seat          An order checks the capacity of the event without a lock.
duplicate-row      The name of an event is checked, but has no unique index.
orphan             An announcement has no foreign key, so it can be inserted while its event is deleted.
idempotency        An order looks up its idempotency key before it locks the event, and the key has no unique index.
"""

# The linter runs without the libraries, so their decorators and classes have no types.
# mypy: allow-untyped-decorators, allow-subclassing-any

import os
import sys
from datetime import datetime
from decimal import Decimal
from enum import Enum
from typing import Any

import psycopg
import uvicorn
from fastapi import FastAPI, Header, HTTPException, Request
from fastapi.responses import JSONResponse
from psycopg import Connection
from psycopg.rows import dict_row
from psycopg_pool import ConnectionPool
from pydantic import VERSION, BaseModel, EmailStr, Field

BUGS = ("none", "lost-update", "double-redemption", "last-seat", "duplicate-row", "orphan", "idempotency")
BUG = os.environ.get("BUG", "none")
DATABASE = "user=postgres dbname=postgres"

SCHEMA = f"""
CREATE TABLE organisers (
    id bigserial PRIMARY KEY,
    name text NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now()
);
CREATE TABLE events (
    id bigserial PRIMARY KEY,
    organiser_id bigint NOT NULL REFERENCES organisers,
    name text NOT NULL,
    description text NOT NULL,
    category text NOT NULL,
    starts_at timestamptz NOT NULL,
    capacity integer NOT NULL,
    price numeric(8, 2) NOT NULL
);
CREATE {"" if BUG == "duplicate-row" else "UNIQUE"} INDEX ON events (organiser_id, name);
CREATE TABLE orders (
    id bigserial PRIMARY KEY,
    event_id bigint NOT NULL REFERENCES events,
    email text NOT NULL,
    quantity integer NOT NULL,
    total numeric(10, 2) NOT NULL,
    idempotency_key text,
    created_at timestamptz NOT NULL DEFAULT now()
);
CREATE {"" if BUG == "idempotency" else "UNIQUE"} INDEX ON orders (event_id, idempotency_key);
CREATE TABLE announcements (
    id bigserial PRIMARY KEY,
    organiser_id bigint NOT NULL REFERENCES organisers,
    event_id bigint NOT NULL {"" if BUG == "orphan" else "REFERENCES events ON DELETE CASCADE"},
    message text NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX ON announcements (organiser_id);
CREATE INDEX ON announcements (event_id);
CREATE TABLE coupons (
    id bigserial PRIMARY KEY,
    organiser_id bigint NOT NULL REFERENCES organisers,
    code text NOT NULL,
    percent_off integer NOT NULL,
    redeemed boolean NOT NULL DEFAULT false,
    UNIQUE (organiser_id, code)
);
CREATE VIEW event_details AS
    SELECT *, (SELECT coalesce(sum(quantity), 0) FROM orders WHERE event_id = events.id) AS tickets_sold FROM events;
"""

# Pydantic 2 has renamed this argument of Field.
COUPON_CODE: dict[str, Any] = {"regex" if VERSION.startswith("1.") else "pattern": r"^[A-Z]{3,10}-[0-9]{2,4}$"}

Row = dict[str, Any]


class OrganiserCreate(BaseModel):
    name: str = Field(min_length=1, max_length=100)


class Organiser(OrganiserCreate):
    id: int
    created_at: datetime


class Category(str, Enum):
    concert = "concert"
    theatre = "theatre"
    conference = "conference"


class EventCreate(BaseModel):
    name: str = Field(min_length=1, max_length=100)
    description: str = Field("", max_length=2000)
    category: Category
    starts_at: datetime
    capacity: int = Field(ge=1, le=100_000)
    price: Decimal = Field(ge=0, max_digits=8, decimal_places=2)


class EventUpdate(BaseModel):
    name: str | None = Field(None, min_length=1, max_length=100)
    description: str | None = Field(None, max_length=2000)
    category: Category | None = None
    starts_at: datetime | None = None
    capacity: int | None = Field(None, ge=1, le=100_000)
    price: Decimal | None = Field(None, ge=0, max_digits=8, decimal_places=2)


class Event(EventCreate):
    id: int
    organiser_id: int
    tickets_sold: int


class OrderCreate(BaseModel):
    email: EmailStr
    quantity: int = Field(1, ge=1, le=10)


class Order(OrderCreate):
    id: int
    event_id: int
    total: Decimal
    created_at: datetime


class AnnouncementCreate(BaseModel):
    message: str = Field(min_length=1, max_length=500)


class Announcement(AnnouncementCreate):
    id: int
    event_id: int
    created_at: datetime


class CouponCreate(BaseModel):
    code: str = Field(**COUPON_CODE)
    percent_off: int = Field(ge=1, le=100)


class Coupon(CouponCreate):
    id: int
    organiser_id: int
    redeemed: bool


app = FastAPI(title="Ticket shop", version="1.0.0")
# Each `with pool.connection()` is one transaction. An exception rolls it back.
pool = ConnectionPool(DATABASE, min_size=4, max_size=20, open=False, kwargs={"row_factory": dict_row})


@app.exception_handler(psycopg.IntegrityError)
def conflict(request: Request, error: Exception) -> JSONResponse:
    if isinstance(error, psycopg.errors.ForeignKeyViolation):
        return JSONResponse({"detail": "Not found"}, 404)
    return JSONResponse({"detail": "Already exists"}, 409)


@app.exception_handler(psycopg.DataError)
def invalid_value(request: Request, error: Exception) -> JSONResponse:
    return JSONResponse({"detail": "A value cannot be stored"}, 422)


@app.exception_handler(psycopg.OperationalError)
def unavailable(request: Request, error: Exception) -> JSONResponse:
    # After a restart of the database, the other connections of the pool are broken too.
    pool.check()
    return JSONResponse({"detail": "The database is unavailable"}, 503)


def one(db: Connection, query: str, params: Row | list[Any]) -> Row:
    """Returns the row that the query returns, or fails with status 404."""
    row: Row | None = db.execute(query, params).fetchone()
    if row is None:
        raise HTTPException(404, "Not found")
    return row


def find(db: Connection, table: str, row_id: int, lock: bool = False) -> Row:
    """Returns the row with this id, or fails with status 404."""
    return one(db, f"SELECT * FROM {table} WHERE id = %s {'FOR UPDATE' if lock else ''}", [row_id])


def list_for_organiser(table: str, organiser_id: int) -> list[Row]:
    with pool.connection() as db:
        find(db, "organisers", organiser_id)
        return list(db.execute(f"SELECT * FROM {table} WHERE organiser_id = %s ORDER BY id", [organiser_id]))


def require_free_name(db: Connection, organiser_id: int, name: str) -> None:
    if db.execute("SELECT 1 FROM events WHERE organiser_id = %s AND name = %s", [organiser_id, name]).fetchone():
        raise HTTPException(409, "An event with this name already exists")


@app.post("/organisers", response_model=Organiser, status_code=201)
def create_organiser(body: OrganiserCreate) -> Row:
    with pool.connection() as db:
        return one(db, "INSERT INTO organisers (name) VALUES (%s) RETURNING *", [body.name])


@app.get("/organisers/{organiser_id}", response_model=Organiser)
def get_organiser(organiser_id: int) -> Row:
    with pool.connection() as db:
        return find(db, "organisers", organiser_id)


@app.post("/organisers/{organiser_id}/events", response_model=Event, status_code=201)
def create_event(organiser_id: int, body: EventCreate) -> Row:
    with pool.connection() as db:
        find(db, "organisers", organiser_id)
        require_free_name(db, organiser_id, body.name)
        return one(
            db,
            """INSERT INTO events (organiser_id, name, description, category, starts_at, capacity, price)
            VALUES (%s, %s, %s, %s, %s, %s, %s) RETURNING *, 0 AS tickets_sold""",
            [organiser_id, body.name, body.description, body.category, body.starts_at, body.capacity, body.price],
        )


@app.get("/organisers/{organiser_id}/events", response_model=list[Event])
def list_events(organiser_id: int) -> list[Row]:
    return list_for_organiser("event_details", organiser_id)


@app.get("/events/{event_id}", response_model=Event)
def get_event(event_id: int) -> Row:
    with pool.connection() as db:
        return find(db, "event_details", event_id)


@app.patch("/events/{event_id}", response_model=Event)
def update_event(event_id: int, body: EventUpdate) -> Row:
    with pool.connection() as db:
        event = find(db, "events", event_id, lock=BUG != "lost-update")
        if body.name is not None and body.name != event["name"]:
            require_free_name(db, event["organiser_id"], body.name)
        db.execute(
            """UPDATE events SET name = %(name)s, description = %(description)s, category = %(category)s,
            starts_at = %(starts_at)s, capacity = %(capacity)s, price = %(price)s WHERE id = %(id)s""",
            event | body.dict(exclude_none=True),
        )
        event = find(db, "event_details", event_id)
        if event["tickets_sold"] > event["capacity"]:
            raise HTTPException(409, "More tickets than this capacity are already sold")
        return event


@app.delete("/events/{event_id}", response_model=None, status_code=204)
def delete_event(event_id: int) -> None:
    with pool.connection() as db:
        find(db, "events", event_id, lock=True)
        if find(db, "event_details", event_id)["tickets_sold"]:
            raise HTTPException(409, "The event has orders")
        if BUG == "orphan":
            db.execute("DELETE FROM announcements WHERE event_id = %s", [event_id])
        db.execute("DELETE FROM events WHERE id = %s", [event_id])


def order_with_key(db: Connection, event_id: int, key: str | None) -> Row | None:
    if key is None:
        return None
    order: Row | None = db.execute("SELECT * FROM orders WHERE event_id = %s AND idempotency_key = %s", [event_id, key]).fetchone()
    return order


@app.post("/events/{event_id}/orders", response_model=Order, status_code=201)
def create_order(event_id: int, body: OrderCreate, idempotency_key: str | None = Header(None, max_length=255)) -> Row:
    """Buys tickets. A request that repeats an `Idempotency-Key` returns the earlier order."""
    with pool.connection() as db:
        if BUG == "idempotency":
            earlier = order_with_key(db, event_id, idempotency_key)
            find(db, "events", event_id, lock=True)
        else:
            find(db, "events", event_id, lock=BUG != "last-seat")
            earlier = order_with_key(db, event_id, idempotency_key)
        if earlier is not None:
            if (earlier["email"], earlier["quantity"]) != (body.email, body.quantity):
                raise HTTPException(409, "This idempotency key belongs to a different order")
            return earlier
        # A statement that waits for a lock does not see the orders that were committed meanwhile, so this is a separate one.
        event = find(db, "event_details", event_id)
        if event["tickets_sold"] + body.quantity > event["capacity"]:
            raise HTTPException(409, "Not enough tickets are left")
        return one(
            db,
            "INSERT INTO orders (event_id, email, quantity, total, idempotency_key) VALUES (%s, %s, %s, %s, %s) RETURNING *",
            [event_id, body.email, body.quantity, event["price"] * body.quantity, idempotency_key],
        )


@app.get("/events/{event_id}/orders", response_model=list[Order])
def list_orders(event_id: int) -> list[Row]:
    with pool.connection() as db:
        find(db, "events", event_id)
        return list(db.execute("SELECT * FROM orders WHERE event_id = %s ORDER BY id", [event_id]))


@app.get("/orders/{order_id}", response_model=Order)
def get_order(order_id: int) -> Row:
    with pool.connection() as db:
        return find(db, "orders", order_id)


@app.delete("/orders/{order_id}", response_model=None, status_code=204)
def cancel_order(order_id: int) -> None:
    with pool.connection() as db:
        one(db, "DELETE FROM orders WHERE id = %s RETURNING id", [order_id])


@app.post("/events/{event_id}/announcements", response_model=Announcement, status_code=201)
def create_announcement(event_id: int, body: AnnouncementCreate) -> Row:
    with pool.connection() as db:
        event = find(db, "events", event_id)
        return one(
            db,
            "INSERT INTO announcements (organiser_id, event_id, message) VALUES (%s, %s, %s) RETURNING *",
            [event["organiser_id"], event_id, body.message],
        )


@app.get("/organisers/{organiser_id}/announcements", response_model=list[Announcement])
def list_announcements(organiser_id: int) -> list[Row]:
    return list_for_organiser("announcements", organiser_id)


@app.post("/organisers/{organiser_id}/coupons", response_model=Coupon, status_code=201)
def create_coupon(organiser_id: int, body: CouponCreate) -> Row:
    with pool.connection() as db:
        find(db, "organisers", organiser_id)
        return one(
            db,
            "INSERT INTO coupons (organiser_id, code, percent_off) VALUES (%s, %s, %s) RETURNING *",
            [organiser_id, body.code, body.percent_off],
        )


@app.get("/organisers/{organiser_id}/coupons", response_model=list[Coupon])
def list_coupons(organiser_id: int) -> list[Row]:
    return list_for_organiser("coupons", organiser_id)


@app.post("/coupons/{coupon_id}/redeem", response_model=Coupon)
def redeem_coupon(coupon_id: int) -> Row:
    """Redeems a coupon at the box office. Each coupon can be redeemed once."""
    with pool.connection() as db:
        if find(db, "coupons", coupon_id, lock=BUG != "double-redemption")["redeemed"]:
            raise HTTPException(409, "The coupon is already redeemed")
        return one(db, "UPDATE coupons SET redeemed = true WHERE id = %s RETURNING *", [coupon_id])


def main() -> None:
    if BUG not in BUGS:
        sys.exit(f"unknown bug {BUG!r}: choose one of {', '.join(BUGS)}")
    match sys.argv[1:]:
        case ["migrate"]:
            with psycopg.connect(DATABASE) as db:
                db.execute(SCHEMA)
        case ["serve", ip, port]:
            with pool:
                uvicorn.run(app, host=ip, port=int(port), access_log=False)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
