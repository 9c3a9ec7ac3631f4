package shop;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.net.CookieManager;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.List;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.session.Session;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A Spring Boot site with Spring Session and Spring Cache. application.properties has the timeouts. */
@SpringBootApplication
@EnableCaching
@RestController
public class Main {
    /** Lettuce keeps a connection that times out. With this, Spring sends a PING first, and replaces it. */
    Main(LettuceConnectionFactory connections) {
        connections.setValidateConnection(true);
    }

    /** Returns the number that the session's previous request brought. */
    @GetMapping("/visit")
    public String visit(HttpSession session, int number) {
        Object previous = session.getAttribute("number");
        session.setAttribute("number", number);
        return String.valueOf(previous);
    }

    /** A login renames the session's key, as Spring Security does. */
    @GetMapping("/login")
    public String login(HttpServletRequest request) {
        return request.changeSessionId();
    }

    @GetMapping("/page")
    @Cacheable("pages")
    public String page(int number) {
        return "rendered at " + System.nanoTime();
    }

    static String site;
    static int errors;

    /** A broken connection fails only the requests that were on their way. */
    static String get(HttpClient browser, String path) throws Exception {
        while (true) {
            var answer = browser.send(HttpRequest.newBuilder(URI.create(site + path)).build(), BodyHandlers.ofString());
            if (answer.statusCode() == 200) return answer.body();
            check(++errors <= 5, path + ": " + answer.body());
        }
    }

    static void browse(List<HttpClient> browsers, int from, int to) throws Exception {
        for (int number = from; number < to; number++) {
            for (HttpClient browser : browsers) {
                int before = errors;
                String previous = get(browser, "/visit?number=" + number);
                boolean wasRepeated = errors > before && previous.equals("" + number);
                check(previous.equals("" + (number - 1)) || wasRepeated, "a session is stale or lost");
                get(browser, "/page?number=" + number);
                Thread.sleep(10);
            }
        }
    }

    static long countCached(Cache pages, int below) {
        return IntStream.range(0, below).filter(number -> pages.get(number) != null).count();
    }

    static void check(boolean holds, String otherwise) {
        if (!holds) throw new AssertionError(otherwise);
    }

    static void pause(String word) throws Exception {
        System.out.println(word);
        System.in.read();
    }

    public static void main(String[] arguments) throws Exception {
        System.out.println("versions spring-boot " + SpringBootVersion.getVersion()
                + ", spring-session " + Session.class.getPackage().getImplementationVersion());
        if (Integer.parseInt(System.getenv("NODES_PER_RACK")) > 1) {
            System.setProperty("spring.session.data.redis.namespace", "{session}");
        }
        try (var context = SpringApplication.run(Main.class)) {
            site = "http://127.0.0.1:" + context.getEnvironment().getProperty("local.server.port");
            var browsers = Stream.generate(() -> HttpClient.newBuilder().cookieHandler(new CookieManager()).build())
                    .limit(5).toList();
            for (HttpClient browser : browsers) {
                get(browser, "/visit?number=-1");
                get(browser, "/login");
            }
            browse(browsers, 0, 50);
            check(errors == 0, "requests failed without a failure");
            pause("halfway");
            browse(browsers, 50, 100);
            Cache pages = context.getBean(CacheManager.class).getCache("pages");
            check(countCached(pages, 50) == 50, "a page that was cached before the failure is lost");
            pause("finished");

            for (int number = 0; number < 100; number++) pages.putIfAbsent(number, "text");
            check(countCached(pages, 100) == 100, "a page is not cached");
            pages.clear();
            // `clear()` may return before it has cleared.
            for (int tries = 0; countCached(pages, 100) > 0; tries++) check(tries < 50, "clear() left keys");
            System.out.println("result 500 requests kept their sessions; " + errors + " errors; clear() cleared all");
        }
    }
}
