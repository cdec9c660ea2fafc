// Uses a store through the package etcd3, and prints what it sees.
// Usage: node scenario.js URL CA_FILE USER PASSWORD
'use strict';

const { once } = require('node:events');
const { readFileSync } = require('node:fs');
const { Etcd3 } = require('etcd3');

const TTL_SECONDS = 300;

async function put(client) {
  await client.put('put/a').value('1');
  await client.put('put/b').value('2');
  const previous = await client.put('put/a').value('3').getPrevious();
  console.log(`put: previous ${previous.value}, now ${JSON.stringify(await client.getAll().prefix('put/').strings())}`);
}

async function transaction(client) {
  const create = value =>
    client.if('txn', 'Create', '==', 0).then(client.put('txn').value(value)).else(client.get('txn')).commit();
  const first = await create('first');
  const second = await create('second');
  const found = second.responses[0].response_range.kvs[0].value;
  console.log(`transaction: ${first.succeeded}, then ${second.succeeded} with ${found}`);

  const increment = () =>
    client.stm({ retries: 100 }).transact(async memory => {
      const count = (await memory.get('count').number()) ?? 0;
      await memory.put('count').value(count + 1);
    });
  await Promise.all([increment(), increment(), increment()]);
  console.log(`transactional memory: counted to ${await client.get('count').number()}`);
}

async function watch(client) {
  const watcher = await client.watch().prefix('watch/').withPreviousKV().create();
  const seen = [];
  watcher.on('put', pair => seen.push(`put ${pair.key}=${pair.value}`));
  const deleted = once(watcher, 'delete');
  await client.put('watch/a').value('1');
  await client.delete().key('watch/a');
  const [pair, previous] = await deleted;
  await watcher.cancel();
  console.log(`watch: ${seen}, delete ${pair.key} was ${previous.value}`);
}

async function lease(client) {
  const lease = client.lease(TTL_SECONDS);
  await lease.put('leased').value('1');
  const { TTL } = await lease.keepaliveOnce();
  const before = await client.get('leased').exists();
  await lease.revoke();
  console.log(`lease: renewed for ${TTL}, key exists ${before}, then ${await client.get('leased').exists()}`);
}

async function lock(client) {
  const attempt = () => client.lock('lock').ttl(TTL_SECONDS).do(() => 'acquired').catch(error => error.constructor.name);
  const held = await client.lock('lock').ttl(TTL_SECONDS).acquire();
  const whileHeld = await attempt();
  await held.release();
  console.log(`lock: ${whileHeld}, then ${await attempt()}`);
}

async function main([hosts, caFile, username, password]) {
  const credentials = { rootCertificate: readFileSync(caFile) };
  const client = new Etcd3({ hosts, credentials, auth: { username, password } });
  for (const step of [put, transaction, watch, lease, lock]) {
    await step(client);
  }
  client.close();
  process.exit(); // the library leaves timers running
}

main(process.argv.slice(2));
