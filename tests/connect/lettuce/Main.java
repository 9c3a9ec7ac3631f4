package shop;

import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SslOptions;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;

/** Connects with Lettuce. The argument is the directory where the Secret is mounted. */
public class Main {
    public static void main(String[] arguments) throws IOException {
        var binding = Path.of(arguments[0]);
        var uri = RedisURI.create(Files.readString(binding.resolve("uri")));

        try (var client = RedisClient.create(uri)) {
            if (uri.isSsl()) {
                var tls = SslOptions.builder().trustManager(binding.resolve("ca.crt").toFile()).build();
                client.setOptions(ClientOptions.builder().sslOptions(tls).build());
            }
            var commands = client.connect().sync();
            commands.set("greeting:lettuce", "hello");
            System.out.println(commands.get("greeting:lettuce"));
        }
    }
}
