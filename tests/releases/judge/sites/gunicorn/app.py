"""A shop with three pages. It uses a database if it has the address of one."""

import os
from contextlib import closing
from pathlib import Path

from flask import Flask

VERSION = Path("version").read_text()
app = Flask(__name__)


def query():
    if "DATABASE_URL" in os.environ:
        import psycopg2

        with closing(psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=3)) as database:
            database.cursor().execute("select 1")


# Like many frameworks, the application does not start without its database.
query()


@app.get("/up")
def up():
    return "ok"


@app.get("/")
def home():
    query()
    return VERSION


@app.get("/cart")
def cart():
    query()
    return VERSION


@app.post("/pay")
def pay():
    query()
    return VERSION
