// Watches, holds a lease and writes, in an event loop that stalls. ../applications.py describes it.
'use strict';

const { readFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Etcd3 } = require('etcd3');

const MAX_STALL_MS = 150;

async function stall() {
  for (;;) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Math.random() * MAX_STALL_MS);
    await sleep(Math.random() * 10);
  }
}

async function main({ ETCDCTL_ENDPOINTS, ETCDCTL_CACERT, ETCDCTL_USER, ETCDCTL_PASSWORD, KEY, TTL }) {
  const client = new Etcd3({
    hosts: ETCDCTL_ENDPOINTS,
    credentials: { rootCertificate: readFileSync(ETCDCTL_CACERT) },
    auth: { username: ETCDCTL_USER, password: ETCDCTL_PASSWORD },
  });
  const lease = client.lease(Number(TTL));
  const watcher = await client.watch().key(KEY).create();
  watcher.on('put', pair => console.log(`event ${pair.value}`));
  watcher.on('disconnected', error => console.log(`watch: ${error}`));
  lease.on('keepaliveFailed', error => console.log(`keepalive: ${error}`));
  stall();
  for (let number = 0; ; number++) {
    await lease.put(KEY).value(number);
    console.log(`put ${number}`);
    await sleep(50);
  }
}

main(process.env);
