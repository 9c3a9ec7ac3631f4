package shop;

import com.netflix.dyno.connectionpool.Host;
import com.netflix.dyno.connectionpool.HostBuilder;
import com.netflix.dyno.connectionpool.exception.DynoException;
import com.netflix.dyno.connectionpool.impl.ConnectionPoolConfigurationImpl;
import com.netflix.dyno.connectionpool.impl.RetryNTimes;
import com.netflix.dyno.connectionpool.impl.lb.HttpEndpointBasedTokenMapSupplier;
import com.netflix.dyno.jedis.DynoJedisClient;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.FutureTask;

/** Netflix's token-aware client writes new keys until its input ends. A new client then reads them. */
public class Main {
    static final String RING = System.getenv("RING_HOST");
    static final HttpEndpointBasedTokenMapSupplier TOKENS = new HttpEndpointBasedTokenMapSupplier(
            "http://" + RING + ":8080/REST/v1/admin/cluster_describe", 8080);

    static List<Host> hosts() {
        Host service = new HostBuilder().setHostname(RING).setRack("dc1-a").setStatus(Host.Status.Up).createHost();
        List<Host> hosts = new ArrayList<>();
        TOKENS.getTokens(java.util.Set.of(service)).forEach(token -> hosts.add(token.getHost()));
        return hosts;
    }

    static DynoJedisClient connect(String name) {
        var pool = new ConnectionPoolConfigurationImpl(name)
                .withTokenSupplier(TOKENS).withHashtag("{}").setLocalRack("dc1-a")
                .setRetryPolicyFactory(new RetryNTimes.RetryFactory(1, true));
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
