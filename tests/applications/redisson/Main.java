package shop;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;

/** Three Redisson clients compete for a lock. It must never have two holders. */
public class Main {
    static final AtomicInteger holders = new AtomicInteger();
    static final AtomicInteger errors = new AtomicInteger();

    static RedissonClient connect() {
        String host = Objects.requireNonNull(System.getenv("RING_HOST"));
        Config config = new Config().setNettyThreads(2);
        config.useSingleServer()
                .setAddress("redis://" + host + ":" + System.getenv("RING_PORT"))
                .setConnectTimeout(2000).setTimeout(10000).setPingConnectionInterval(5000)
                .setRetryAttempts(10).setConnectionMinimumIdleSize(2);
        return Redisson.create(config);
    }

    static Void takeTurns(RLock lock, int turns) throws InterruptedException {
        for (int turn = 0; turn < turns; ) {
            try {
                // With a lease. Without, a request that is repeated after a reconnect takes the
                // lock twice, and Redisson renews it for ever.
                boolean isTaken = lock.tryLock(60, 15, TimeUnit.SECONDS);
                // `tryLock` also gives up if its subscription fails.
                if (!isTaken) throw new RedisException("tryLock gave up");
                if (holders.incrementAndGet() != 1) throw new AssertionError("the lock has two holders");
                Thread.sleep(10);
                holders.decrementAndGet();
                turn++;
                lock.unlock();
            } catch (RedisException | IllegalMonitorStateException error) {
                // A broken connection affects only the requests that were on their way.
                if (errors.incrementAndGet() > 10) throw error;
                error.printStackTrace();
            }
        }
        return null;
    }

    static void compete(List<RedissonClient> clients, int turns) throws Exception {
        List<Callable<Void>> rivals = new ArrayList<>();
        for (RedissonClient client : clients) {
            rivals.add(() -> takeTurns(client.getLock("lock"), turns));
            rivals.add(() -> takeTurns(client.getLock("lock"), turns));
        }
        for (var rival : Executors.newCachedThreadPool().invokeAll(rivals)) rival.get();
    }

    static void pause(String word) throws Exception {
        System.out.println(word);
        System.in.read();
    }

    public static void main(String[] arguments) throws Exception {
        // Redisson's threads would keep a failed program alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        String jar = Redisson.class.getProtectionDomain().getCodeSource().getLocation().getPath();
        System.out.println("versions redisson " + jar.replaceAll(".*-|\\.jar", ""));
        List<RedissonClient> clients = List.of(connect(), connect(), connect());
        compete(clients, 50);
        pause("halfway");
        compete(clients, 50);
        clients.forEach(RedissonClient::shutdown);
        pause("finished");
        System.out.println("result 600 turns with one holder; " + errors + " errors");
        System.exit(0);
    }
}
