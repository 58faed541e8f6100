#!/usr/bin/env php
<?php
// A Kelpie worker for PHP 8. It runs one job at a time, and finishes it after SIGTERM. See docs/reference/workers.md.
//   KELPIE_API=https://a:9746,https://b:9746 KELPIE_TOKEN=klp_... php worker.php
$nodes = explode(',', getenv('KELPIE_API') ?: 'http://127.0.0.1:9746');
$headers = ['Content-Type: application/json', ...(getenv('KELPIE_TOKEN') ? ['Authorization: Bearer ' . getenv('KELPIE_TOKEN')] : [])];
$name = substr(gethostname(), 0, 80) . ':' . getmypid() . ':' . random_int(0, 99999999);
$poll = ['queues' => ['texts'], 'kinds' => ['words.count'], 'max' => 1, 'wait' => '5s', 'lease' => '30s', 'worker' => $name];

// Your code. It returns the result, or throws to fail the attempt.
// PHP has no threads, so $progress sends the heartbeats: call it several times within each lease.
function handle(array $job, callable $progress): mixed {
    $pages = $job['payload']['pages'] ?? throw new InvalidArgumentException('the payload has no pages');
    $words = 0;
    foreach ($pages as $i => $page) {
        $progress(100 * $i / count($pages), 'page ' . ($i + 1)); // throws if the job is cancelled or lost
        usleep(100_000);
        $words += preg_match_all('/\S+/u', $page);
    }
    return ['words' => $words];
}

const JSON = JSON_THROW_ON_ERROR | JSON_INVALID_UTF8_SUBSTITUTE;

// Any node can answer, and each call is safe to repeat.
function call(string $path, array $body, bool &$giveUp = false): array {
    global $nodes, $headers;
    $http = ['method' => 'POST', 'header' => $headers, 'timeout' => 10, 'ignore_errors' => true,
        'content' => json_encode($body, JSON, 1000)];
    while (!$giveUp) {
        $answer = @fopen($nodes[0] . $path, 'r', false, stream_context_create(['http' => $http]));
        $status = $answer ? (int) explode(' ', stream_get_meta_data($answer)['wrapper_data'][0])[1] : 503;
        $text = $answer ? stream_get_contents($answer) : error_get_last()['message'];
        if (in_array($status, [200, 409]) && is_array($list = json_decode($text, true))) return $list;
        fwrite(STDERR, "$nodes[0]: $text\n");
        if ($status < 500 && !in_array($status, [200, 409, 429])) exit(1);
        array_push($nodes, array_shift($nodes));
        sleep(1);
    }
    return [];
}

// Throws if a node would refuse the value.
function checked(mixed $value): mixed {
    return strlen(json_encode($value, JSON)) <= 65536 ? $value : throw new LengthException('the value is over the limit of 64 KiB');
}

function run(array $job): void {
    $last = hrtime(true);
    $progress = function (float $percent, string $text) use ($job, &$last) {
        if (hrtime(true) - $last < 2e9) return;
        $last = hrtime(true);
        [$answer] = call('/v1/lease/heartbeat', [['lease' => $job['lease'], 'progress' => ['percent' => $percent, 'text' => substr($text, 0, 1000)]]]);
        if ($answer['status'] !== 'ok') throw new RuntimeException('the job is cancelled or lost');
    };
    $onError = 'failed';
    try {
        $result = handle($job, $progress);
        $onError = 'dead'; // The work is done. Another attempt would repeat it, and fail in the same way.
        $end = ['outcome' => 'completed', 'result' => checked($result)];
    } catch (Throwable $error) {
        $end = ['outcome' => $onError, 'error' => substr((string) $error, 0, 100_000)];
    }
    settle($job, $end);
}

function settle(array $job, array $end): void {
    [$answer] = call('/v1/lease/settle', [['lease' => $job['lease']] + $end]);
    echo $job['id'], ' ', $answer['status'] === 'ok' ? $end['outcome'] : $answer['status'], "\n";
}

// A signal does not end a poll: behind a proxy it could stay open, and lease a job to nobody.
$stopping = false;
if (extension_loaded('pcntl')) { // without it a signal ends the worker at once, and the job comes back after its lease
    pcntl_async_signals(true);
    foreach ([SIGTERM, SIGINT] as $signal) pcntl_signal($signal, function () use (&$stopping, &$headers) {
        $stopping = true;
        $headers['leaving'] = 'Kelpie-Leaving: true'; // in heartbeats it says that no job should wait for this worker
    });
}
while (!$stopping) foreach (call('/v1/lease', $poll, $stopping) as $job) $stopping ? settle($job, ['outcome' => 'released']) : run($job);
