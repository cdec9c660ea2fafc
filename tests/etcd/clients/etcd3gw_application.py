"""Watches, holds a lease and writes with etcd3gw. `applications.py` describes it."""

import itertools
import os
import threading
import time
from urllib.parse import urlsplit

import etcd3gw


def say(line):
    os.write(1, f"{line}\n".encode())


def main():
    url, key = urlsplit(os.environ["ETCDCTL_ENDPOINTS"]), os.environ["KEY"]
    client = etcd3gw.client(url.hostname, url.port, protocol="https", ca_cert=os.environ["ETCDCTL_CACERT"])
    login = {"name": os.environ["ETCDCTL_USER"], "password": os.environ["ETCDCTL_PASSWORD"]}
    client.session.headers["Authorization"] = client.post(client.get_url("/auth/authenticate"), json=login)["token"]
    lease, (events, _) = client.lease(int(os.environ["TTL"])), client.watch(key)
    threading.Thread(target=lambda: [say(f"event {int(event['kv']['value'])}") for event in events]).start()
    for number in itertools.count():
        client.put(key, str(number), lease=lease)
        say(f"put {number}")
        if number % 5 == 0:
            lease.refresh()
        time.sleep(0.2)


if __name__ == "__main__":
    main()
