// Connects with go-redis. The argument is the directory where the Secret is mounted.
package main

import (
	"context"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/redis/go-redis/v9"
)

func main() {
	options, err := redis.ParseURL(string(read("uri")))
	if err != nil {
		// The error would quote the password.
		log.Fatal("the file uri holds no Redis URI")
	}
	if options.TLSConfig != nil {
		options.TLSConfig.RootCAs = x509.NewCertPool()
		options.TLSConfig.RootCAs.AppendCertsFromPEM(read("ca.crt"))
	}
	client := redis.NewClient(options)
	defer client.Close()

	ctx := context.Background()
	if err := client.Set(ctx, "greeting:go-redis", "hello", 0).Err(); err != nil {
		log.Fatal(err)
	}
	greeting, err := client.Get(ctx, "greeting:go-redis").Result()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(greeting)
}

func read(name string) []byte {
	content, err := os.ReadFile(filepath.Join(os.Args[1], name))
	if err != nil {
		log.Fatal(err)
	}
	return content
}
