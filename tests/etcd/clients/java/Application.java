import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import java.io.File;

/** Watches, holds a lease and writes. ../applications.py describes it. */
public final class Application {
    public static void main(String[] arguments) throws Exception {
        Client client = Client.builder()
                .endpoints(System.getenv("ETCDCTL_ENDPOINTS"))
                .authority("localhost") // the name in the certificate
                .sslContext(tls -> tls.trustManager(new File(System.getenv("ETCDCTL_CACERT"))))
                .user(bytes(System.getenv("ETCDCTL_USER")))
                .password(bytes(System.getenv("ETCDCTL_PASSWORD")))
                .build();
        ByteSequence key = bytes(System.getenv("KEY"));
        var lease = client.getLeaseClient().grant(Long.parseLong(System.getenv("TTL"))).get();
        var renewals = Observers.<LeaseKeepAliveResponse>builder().onError(Application::report).build();
        client.getLeaseClient().keepAlive(lease.getID(), renewals);
        client.getWatchClient().watch(
                key,
                WatchOption.builder().withRevision(lease.getHeader().getRevision()).build(),
                response -> response.getEvents().forEach(event -> print("event " + event.getKeyValue().getValue())),
                Application::report);
        PutOption leased = PutOption.builder().withLeaseId(lease.getID()).build();
        for (int number = 0; ; number++) {
            client.getKVClient().put(key, bytes(Integer.toString(number)), leased).get();
            print("put " + number);
            Thread.sleep(200);
        }
    }

    private static void print(String line) {
        System.out.println(line);
    }

    private static void report(Throwable error) {
        print(error.toString());
    }

    private static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }
}
