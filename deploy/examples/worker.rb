#!/usr/bin/env ruby
# A Kelpie worker. It runs one job at a time, and finishes it after SIGTERM. See docs/reference/workers.md.
#   KELPIE_API=https://a:9746,https://b:9746 KELPIE_TOKEN=klp_... ruby worker.rb
%w[json net/http socket].each { |library| require library }

NODES = ENV.fetch("KELPIE_API", "http://127.0.0.1:9746").split(",")
HEADERS = { "Content-Type" => "application/json" }
HEADERS["Authorization"] = "Bearer #{ENV["KELPIE_TOKEN"]}" if ENV["KELPIE_TOKEN"]
NAME = "#{Socket.gethostname[0, 80]}:#{Process.pid}:#{rand(10**8)}"
POLL = { queues: ["texts"], kinds: ["words.count"], max: 1, wait: "5s", lease: "30s", worker: NAME }

def handle(job, progress) # Your code. It returns the result, or raises to fail the attempt.
  pages = job["payload"].fetch("pages")
  words = pages.each_with_index.sum do |page, i|
    progress.call(100 * i / pages.size, "page #{i + 1}") # raises if the job is cancelled or lost
    sleep 0.1
    page.split.size
  end
  { words: words }
end

def call(path, value, give_up = -> { false }) # Any node can answer, and each call is safe to repeat.
  until give_up.call
    uri, body = URI(NODES.first + path), JSON.generate(value, max_nesting: false)
    headers = $stopping ? HEADERS.merge("Kelpie-Leaving" => "true") : HEADERS # so that no job waits for this worker
    begin
      options = { use_ssl: uri.scheme == "https", open_timeout: 5, read_timeout: 10 }
      answer = Net::HTTP.start(uri.hostname, uri.port, options) { |http| http.post(uri.path, body, headers) }
      return JSON.parse(answer.body, max_nesting: false) if %w[200 409].include?(answer.code)
      answer.code.to_i < 500 && answer.code != "429" ? abort(answer.body) : raise(answer.body)
    rescue => error
      warn "#{NODES.first}: #{error}"
      NODES.rotate!
      sleep 1
    end
  end
  []
end

def checked(value) # Raises if a node would refuse the value.
  JSON.generate(value).bytesize <= 65_536 ? value : raise("the value is over the limit of 64 KiB")
end

def run(job)
  beat = { lease: job["lease"], progress: { percent: 0 } }
  heartbeats = Thread.new do
    loop { sleep 2; break if call("/v1/lease/heartbeat", [beat]).first["status"] != "ok" }
  end
  progress = lambda do |percent, text|
    raise "the job is cancelled or lost" unless heartbeats.alive?
    beat[:progress] = checked({ percent: Float(percent), text: text.to_s[0, 1000] })
  end
  on_error = "failed"
  begin
    result = handle(job, progress)
    on_error = "dead" # The work is done. Another attempt would repeat it, and fail in the same way.
    ending = { outcome: "completed", result: checked(result) }
  rescue Exception => error
    ending = { outcome: on_error, error: "#{error.class}: #{error.message}\n#{error.backtrace.join("\n")}".force_encoding("UTF-8").scrub[0, 100_000] }
  end
  heartbeats.kill
  settle(job, ending)
end

def settle(job, ending)
  status = call("/v1/lease/settle", [{ lease: job["lease"], **ending }]).first["status"]
  puts "#{job["id"]} #{status == "ok" ? ending[:outcome] : status}"
end

$stdout.sync = true
# A signal does not end a poll: behind a proxy it could stay open, and lease a job to nobody.
$stopping = false
%w[TERM INT].each { |signal| trap(signal) { $stopping = true } }
call("/v1/lease", POLL, -> { $stopping }).each { |job| $stopping ? settle(job, { outcome: "released" }) : run(job) } until $stopping
