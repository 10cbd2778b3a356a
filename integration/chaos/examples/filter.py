"""Passes on the orders with even numbers."""

from consumer import consume


def forward(values: list[str]) -> None:
    for value in values:
        if int(value[-1]) % 2 == 0:
            print("forwarded", value, flush=True)


consume(forward)
