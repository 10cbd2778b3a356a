"""Stores records in SQLite. With the argument --list, it prints those that are stored."""

import os
import sqlite3
import sys

from consumer import consume

db = sqlite3.connect(os.path.join(os.environ["RUN_DIR"], os.environ["KAFKA_GROUP"] + ".db"), timeout=60)
db.execute("create table if not exists orders (value text primary key)")


def store(values: list[str]) -> None:
    with db:
        db.executemany("insert or ignore into orders values (?)", [(value,) for value in values])


if "--list" in sys.argv:
    for (value,) in db.execute("select value from orders").fetchall():
        print(value)
else:
    consume(store)
