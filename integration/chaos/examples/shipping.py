"""Parses orders in JSON, and logs only their numbers."""

import json
import logging

from consumer import consume


def ship(values: list[str]) -> None:
    for order in map(json.loads, values):
        logging.info("received order %d", order["order"])
        logging.info("shipped order %d", order["order"])


logging.basicConfig(level=logging.INFO)
consume(ship)
