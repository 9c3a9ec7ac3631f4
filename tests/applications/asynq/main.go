// asynq. No job may be lost or run twice, although the jobs do not guard against a repeat.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"
)

const jobs = 1000

var (
	runs  [jobs]atomic.Int32
	input = bufio.NewScanner(os.Stdin)
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func pause(word string) {
	fmt.Println(word)
	input.Scan()
}

func version(module string) string {
	info, _ := debug.ReadBuildInfo()
	for _, dependency := range info.Deps {
		if dependency.Path == module {
			return dependency.Version[1:]
		}
	}
	return "unknown"
}

func work(_ context.Context, task *asynq.Task) error {
	number, err := strconv.Atoi(string(task.Payload()))
	if err == nil {
		runs[number].Add(1)
	}
	return err
}

func runJobs(ring *redis.Client, from, to int) {
	client := asynq.NewClientFromRedisClient(ring)
	for number := from; number < to; number++ {
		id := strconv.Itoa(number)
		// go-redis repeats a command after a reconnect. The kept id makes that harmless.
		_, err := client.Enqueue(asynq.NewTask("work", []byte(id)), asynq.TaskID(id), asynq.Retention(time.Hour))
		if !errors.Is(err, asynq.ErrTaskIDConflict) {
			must(err)
		}
		time.Sleep(5 * time.Millisecond)
	}
	// After a lost delivery, the job returns to the queue within two minutes.
	inspector := asynq.NewInspectorFromRedisClient(ring)
	for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		queue, err := inspector.GetQueueInfo("default")
		must(err)
		if queue.Completed == to {
			return
		}
	}
	log.Fatal("jobs are missing")
}

func main() {
	host, port := os.Getenv("RING_HOST"), os.Getenv("RING_PORT")
	if host == "" {
		log.Fatal("RING_HOST is not set")
	}
	fmt.Printf("versions asynq %s, go-redis %s\n", version("github.com/hibiken/asynq"), version("github.com/redis/go-redis/v9"))
	ring := redis.NewClient(&redis.Options{
		Addr:        net.JoinHostPort(host, port),
		DialTimeout: 2 * time.Second, ReadTimeout: 10 * time.Second,
		MaxRetries: 10, MinRetryBackoff: 100 * time.Millisecond, MaxRetryBackoff: time.Second,
	})
	server := asynq.NewServerFromRedisClient(ring, asynq.Config{
		Concurrency:    4,
		LogLevel:       asynq.WarnLevel,
		RetryDelayFunc: func(int, error, *asynq.Task) time.Duration { return time.Second },
	})
	must(server.Start(asynq.HandlerFunc(work)))
	runJobs(ring, 0, jobs/2)
	pause("halfway")
	runJobs(ring, jobs/2, jobs)
	server.Shutdown()
	for number := range runs {
		if count := runs[number].Load(); count != 1 {
			log.Fatalf("job %d ran %d times", number, count)
		}
	}
	pause("finished")
	fmt.Printf("result %d jobs ran once\n", jobs)
}
