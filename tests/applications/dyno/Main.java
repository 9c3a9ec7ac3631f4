package shop;

import com.netflix.dyno.connectionpool.Host;
import com.netflix.dyno.connectionpool.HostBuilder;
import com.netflix.dyno.connectionpool.TokenMapSupplier;
import com.netflix.dyno.connectionpool.exception.DynoException;
import com.netflix.dyno.connectionpool.impl.ConnectionPoolConfigurationImpl;
import com.netflix.dyno.connectionpool.impl.RetryNTimes;
import com.netflix.dyno.connectionpool.impl.lb.HostToken;
import com.netflix.dyno.connectionpool.impl.lb.HttpEndpointBasedTokenMapSupplier;
import com.netflix.dyno.jedis.DynoJedisClient;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.FutureTask;
import java.util.stream.IntStream;

/**
 * Netflix's token-aware client writes new keys until its input ends. A new client then reads them.
 *
 * RING_HOST is the ring's Service, which describes the pods, or a list of the racks' Services.
 */
public class Main {
    static final String[] SERVICES = System.getenv("RING_HOST").split(",");
    static final TokenMapSupplier TOKENS = SERVICES.length > 1
            ? new RackServices()
            : new HttpEndpointBasedTokenMapSupplier(
                    "http://" + SERVICES[0] + ":8080/REST/v1/admin/cluster_describe", 8080);

    /** Dyno never forgets the token of a removed pod. With one host in each rack, the ring may shrink. */
    static class RackServices implements TokenMapSupplier {
        public List<HostToken> getTokens(Set<Host> hosts) {
            return IntStream.range(0, SERVICES.length).mapToObj(rack -> new HostToken(0L, service(rack))).toList();
        }

        public HostToken getTokenForHost(Host host, Set<Host> hosts) {
            return new HostToken(0L, host);
        }
    }

    static Host service(int rack) {
        return new HostBuilder().setHostname(SERVICES[rack]).setPort(8102)
                .setRack("dc1-" + (char) ('a' + rack)).setStatus(Host.Status.Up).createHost();
    }

    static List<Host> hosts() {
        List<Host> hosts = new ArrayList<>();
        TOKENS.getTokens(Set.of(service(0))).forEach(token -> hosts.add(token.getHost()));
        return hosts;
    }

    static DynoJedisClient connect(String name) {
        var pool = new ConnectionPoolConfigurationImpl(name)
                .withTokenSupplier(TOKENS).withHashtag("{}").setLocalRack("dc1-a");
        // All racks lose their last pod together, and Dyno notices a closed connection only when it uses it.
        int retries = SERVICES.length > 1 ? SERVICES.length * pool.getMaxConnsPerHost() : 1;
        pool.setRetryPolicyFactory(new RetryNTimes.RetryFactory(retries, true));
        return new DynoJedisClient.Builder().withApplicationName(name).withDynomiteClusterName("ring")
                .withHostSupplier(Main::hosts).withCPConfig(pool).build();
    }

    public static void main(String[] arguments) throws Exception {
        // Dyno's threads would keep a failed program alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        DynoJedisClient writer = connect("writer");
        var input = new FutureTask<>(System.in::readAllBytes);
        new Thread(input).start();
        System.out.println("started");
        List<String> written = new ArrayList<>();
        int failed = 0;
        while (!input.isDone()) {
            String key = "dyno:{" + System.nanoTime() + "}";
            try {
                writer.set(key, key);
                written.add(key);
            } catch (DynoException error) {
                if (failed++ < 3) System.err.println(error);
            }
            Thread.sleep(20);
        }
        DynoJedisClient reader = connect("reader");
        long right = written.stream().filter(key -> key.equals(reader.get(key))).count();
        System.out.printf(
                "{\"acknowledged\": %d, \"failed\": %d, \"retried\": 0, \"lost\": %d, \"right\": %d, \"wrong\": 0}%n",
                written.size(), failed, written.size() - right, right);
        System.exit(0);
    }
}
