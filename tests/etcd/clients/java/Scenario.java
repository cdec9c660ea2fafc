import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.kv.TxnResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.LeaseOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchEvent;
import java.io.File;
import java.util.concurrent.LinkedBlockingQueue;

/** Uses a store through jetcd, and prints what it sees. Usage: java Scenario.java URL CA_FILE USER PASSWORD */
public final class Scenario {
    private static final long TTL_SECONDS = 300;
    private static final GetOption PREFIX = GetOption.builder().isPrefix(true).build();

    private final Client client;
    private final KV kv;

    private Scenario(Client client) {
        this.client = client;
        this.kv = client.getKVClient();
    }

    public static void main(String[] arguments) throws Exception {
        var builder = Client.builder()
                .endpoints(arguments[0])
                .authority("localhost") // the name in the certificate
                .sslContext(tls -> tls.trustManager(new File(arguments[1])))
                .user(bytes(arguments[2]))
                .password(bytes(arguments[3]));
        try (Client client = builder.build()) {
            var scenario = new Scenario(client);
            scenario.put();
            scenario.transaction();
            scenario.watch();
            scenario.lease();
            scenario.lock();
        }
    }

    private void put() throws Exception {
        kv.put(bytes("put/a"), bytes("1")).get();
        kv.put(bytes("put/b"), bytes("2")).get();
        var previous = kv.put(bytes("put/a"), bytes("3"), PutOption.builder().withPrevKV().build()).get().getPrevKv();
        var now = kv.get(bytes("put/"), PREFIX).get().getKvs().stream().map(Scenario::text).toList();
        System.out.printf("put: previous %s, now %s%n", text(previous), now);
    }

    private void transaction() throws Exception {
        TxnResponse first = create("first");
        TxnResponse second = create("second");
        KeyValue found = second.getGetResponses().get(0).getKvs().get(0);
        System.out.printf("transaction: %s, then %s with %s%n", first.isSucceeded(), second.isSucceeded(), text(found));
    }

    private TxnResponse create(String value) throws Exception {
        ByteSequence key = bytes("txn");
        return kv.txn()
                .If(new Cmp(key, Cmp.Op.EQUAL, CmpTarget.createRevision(0)))
                .Then(Op.put(key, bytes(value), PutOption.DEFAULT))
                .Else(Op.get(key, GetOption.DEFAULT))
                .commit()
                .get();
    }

    private void watch() throws Exception {
        var events = new LinkedBlockingQueue<WatchEvent>();
        long revision = kv.put(bytes("watch/a"), bytes("1")).get().getHeader().getRevision();
        var option = WatchOption.builder().isPrefix(true).withRevision(revision).withPrevKV(true).build();
        try (var watcher = client.getWatchClient().watch(bytes("watch/"), option, r -> events.addAll(r.getEvents()))) {
            WatchEvent past = events.take();
            kv.delete(bytes("watch/a")).get();
            WatchEvent live = events.take();
            System.out.printf("watch: %s %s, ", past.getEventType(), text(past.getKeyValue()));
            System.out.printf("%s was %s%n", live.getEventType(), text(live.getPrevKV()));
        }
    }

    private void lease() throws Exception {
        var leases = client.getLeaseClient();
        long id = grant();
        kv.put(bytes("leased"), bytes("1"), PutOption.builder().withLeaseId(id).build()).get();
        long ttl = leases.keepAliveOnce(id).get().getTTL();
        var keys = leases.timeToLive(id, LeaseOption.builder().withAttachedKeys().build()).get().getKeys();
        leases.revoke(id).get();
        System.out.printf("lease: renewed for %d, keys %s, then %d keys%n", ttl, keys, count("leased"));
    }

    private void lock() throws Exception {
        var locks = client.getLockClient();
        ByteSequence held = locks.lock(bytes("lock"), grant()).get().getKey();
        var waiter = locks.lock(bytes("lock"), grant());
        while (count("lock/") < 2) {
            Thread.sleep(20);
        }
        boolean wasDone = waiter.isDone();
        locks.unlock(held).get();
        ByteSequence next = waiter.get().getKey();
        System.out.printf("lock: waiter done %s, then new owner %s%n", wasDone, !next.equals(held));
    }

    private long grant() throws Exception {
        return client.getLeaseClient().grant(TTL_SECONDS).get().getID();
    }

    private long count(String prefix) throws Exception {
        return kv.get(bytes(prefix), PREFIX).get().getCount();
    }

    private static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }

    private static String text(KeyValue pair) {
        return pair.getKey().toString(UTF_8) + "=" + pair.getValue().toString(UTF_8);
    }
}
