"""The demo of an undo: a prefix is deleted while clients write, and one command brings it back."""

import http.client
import json
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import datetime

from demo.replicas import Replicas
from demo.terminal import Terminal, expect

PRODUCTS = 1000
_TRANSACTION_KEYS = 125


class UndoStory:
    """The steps, in order. `slkv` in `terminal` must reach the replicas."""

    def __init__(self, terminal: Terminal, replicas: Replicas) -> None:
        self._terminal = terminal
        self._replicas = replicas

    def tell(self, names: Sequence[str]) -> None:
        """Show everything.

        Raises:
            DemoFailed: The store did not do what it promises.
        """
        terminal = self._terminal
        terminal.say(f"Three replicas start. They get the prices of {PRODUCTS:,} products, and a client writes orders.")
        for name in names:
            self._replicas.start(name)
        self._write_prices()
        prices = self._read("prices/")
        terminal.run("slkv ls prices/ --limit 3")
        with _writing_orders(self._replicas.data_address(names[0])) as orders:
            time.sleep(1)  # so that the moment, in whole seconds, is after the last price
            moment = f"{datetime.now().astimezone():%H:%M:%S}"
            terminal.say(f"It is {moment}. Somebody deletes all prices by mistake.")
            terminal.run("slkv del --prefix prices/")
            terminal.run("slkv ls prices/")
            terminal.say("One command brings them back. Without --yes, it would ask after showing its plan.")
            terminal.run(f"slkv undo --prefix prices/ --to {moment} --yes")
        terminal.run(f"slkv diff --prefix prices/ --from {moment}")
        expect(len(prices) == PRODUCTS and self._read("prices/") == prices, "all prices are back")
        expect(bool(orders) and list(self._read("orders/")) == orders, "no order is lost")
        terminal.say(
            f"All {PRODUCTS:,} prices are back. The {len(orders):,} orders that arrived meanwhile are all there."
        )

    def _write_prices(self) -> None:
        for first in range(0, PRODUCTS, _TRANSACTION_KEYS):
            numbers = range(first, first + _TRANSACTION_KEYS)
            puts = [{"put": f"prices/{number:04}", "value": f"{5 + number * 37 % 90}.99 EUR"} for number in numbers]
            self._terminal.run_quietly(f"slkv txn --timeout 60s <<< '{json.dumps({'then': puts})}'")

    def _read(self, prefix: str) -> dict[str, str]:
        items = json.loads(self._terminal.run_quietly(f"slkv ls {prefix} --output json"))["items"]
        return {item["key"]: item["value"] for item in items}


@contextmanager
def _writing_orders(address: str) -> Iterator[list[str]]:
    """Write orders as fast as one client can. Yield the list of the confirmed keys, which grows until the end."""
    orders: list[str] = []
    stop = threading.Event()

    def write() -> None:
        with closing(http.client.HTTPConnection(address, timeout=30)) as connection:
            while not stop.is_set():
                key = f"orders/{len(orders):07}"
                connection.request("PUT", f"/v1/kv/{key}", body=b"paid")
                with connection.getresponse() as response:
                    expect(response.status == 204, "each order is written")
                orders.append(key)

    with ThreadPoolExecutor() as threads:
        writing = threads.submit(write)
        try:
            yield orders
        finally:
            stop.set()
        writing.result()
