<?php
// Laravel's cache and queue, with phpredis. A job is never lost, but may be delivered again.

require 'Illuminate/autoload.php';

use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Foundation\Application;
use Illuminate\Queue\WorkerOptions;

const JOBS = 1000;
// A broken connection affects only the jobs that were on their way.
const MAX_AFFECTED = 10;

$ring = [
    'host' => getenv('RING_HOST') ?: throw new Exception('RING_HOST is not set'),
    'port' => getenv('RING_PORT'), 'timeout' => 2, 'read_timeout' => 10,
];
// A new Laravel project has its cache in database 1. Kvrocks has only database 0.
$cacheDatabase = getenv('STORE_KIND') === 'kvrocks' ? 0 : 1;

$app = new Application(getcwd());
$app->instance('config', new Illuminate\Config\Repository([
    'database' => ['redis' => [
        'client' => 'phpredis',
        'default' => $ring + ['database' => 0],
        'cache' => $ring + ['database' => $cacheDatabase],
    ]],
    'cache' => ['default' => 'redis', 'prefix' => 'cache', 'stores' => [
        'redis' => ['driver' => 'redis', 'connection' => 'cache'],
    ]],
    'queue' => ['default' => 'redis', 'connections' => ['redis' => [
        'driver' => 'redis', 'queue' => getenv('NODES_PER_RACK') > 1 ? '{default}' : 'default',
        'retry_after' => 15, 'block_for' => 2,
    ]]],
    'logging' => ['default' => 'errorlog', 'channels' => ['errorlog' => ['driver' => 'errorlog']]],
]));
$app->singleton(ExceptionHandler::class, Illuminate\Foundation\Exceptions\Handler::class);
foreach (['Redis', 'Cache', 'Bus', 'Queue'] as $part) {
    $app->register("Illuminate\\$part\\{$part}ServiceProvider");
}

class Work
{
    public function __construct(public int $number) {}

    // The file's name acts like a unique key in a database.
    public function handle(): void
    {
        @fopen("$this->number.done", 'x') || touch("$this->number." . hrtime(true) . '.repeated');
    }
}

function check(bool $holds, string $otherwise): void
{
    $holds || throw new Exception($otherwise);
}

function pause(string $word): void
{
    echo "$word\n";
    fgets(STDIN);
}

function disconnect(): void
{
    app('redis')->purge('default');
    app('redis')->purge('cache');
}

// phpredis does not repeat a command after its connection broke.
function retrying(callable $step): mixed
{
    return retry(10, function () use ($step) {
        try {
            return $step();
        } catch (RedisException $error) {
            disconnect();
            throw $error;
        }
    }, 500, fn ($error) => $error instanceof RedisException);
}

// A worker exits when it has lost its connection, and a process manager starts the next.
function startWorker(): int
{
    $pid = pcntl_fork();
    if ($pid === 0) {
        disconnect();
        exit(app('queue.worker')->daemon('redis', config('queue.connections.redis.queue'), new WorkerOptions(sleep: 0, maxTries: 0, maxTime: 600)));
    }
    return $pid;
}

function runJobs(int $from, int $to, array &$workers): void
{
    for ($number = $from; $number < $to; $number++) {
        retrying(fn () => app('queue')->push(new Work($number)));
        retrying(fn () => cache()->put('latest', $number, 600));
        check(retrying(fn () => cache('latest')) == $number, 'a cached value is stale or lost');
        usleep(5000);
    }
    for ($end = time() + 120; count(glob('*.done')) < $to || retrying(fn () => app('queue')->size()); usleep(200000)) {
        check(time() < $end, 'jobs are missing');
        $workers = array_map(fn ($pid) => pcntl_waitpid($pid, $status, WNOHANG) ? startWorker() : $pid, $workers);
    }
}

echo 'versions laravel ', Application::VERSION, ', phpredis ', phpversion('redis'), "\n";
$workers = [startWorker(), startWorker()];
try {
    runJobs(0, JOBS / 2, $workers);
    check(!glob('*.repeated'), 'a job was delivered again without a failure');
    pause('halfway');
    runJobs(JOBS / 2, JOBS, $workers);
} finally {
    array_map(fn ($pid) => posix_kill($pid, SIGKILL), $workers);
}
$repeated = count(glob('*.repeated'));
check($repeated <= MAX_AFFECTED, "$repeated jobs were delivered again");
pause('finished');

$pages = array_fill_keys(array_map(fn ($number) => "page:$number", range(1, 100)), 'text');
cache()->putMany($pages, 600);
check(cache()->many(array_keys($pages)) === $pages, 'cached pages are missing');
app('queue')->push(new Work(JOBS));
check(cache()->flush(), 'flush() was refused');
check(!array_filter(cache()->many(array_keys($pages))), 'flush() left keys');
check($cacheDatabase === 0 || app('queue')->size() === 1, 'flush() deleted a job');
echo 'result ', JOBS, " jobs done once; $repeated repeats skipped; flush() cleared the cache\n";
