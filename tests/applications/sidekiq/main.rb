# Sidekiq. It fetches with BRPOP, so it loses a job that is on its way when a connection breaks.

require "sidekiq"
require "sidekiq/cli" if ARGV == ["worker"]

JOBS = 1000
# A broken connection affects only the jobs that were on their way.
MAX_AFFECTED = 10

RING = {
  url: "redis://#{ENV.fetch("RING_HOST")}:#{ENV.fetch("RING_PORT")}/0",
  connect_timeout: 2, read_timeout: 10, write_timeout: 10,
  reconnect_attempts: 10, reconnect_delay: 0.1, reconnect_delay_max: 1
}
RING[:namespace] = "{sidekiq}" if ENV.fetch("NODES_PER_RACK").to_i > 1
Sidekiq.configure_server { |config| config.redis = RING }
Sidekiq.configure_client { |config| config.redis = RING }

class Work
  include Sidekiq::Worker

  # The file's name acts like a unique key in a database.
  def perform(number)
    File.open("#{number}.done", "wx").close
  rescue Errno::EEXIST
    File.write("#{number}.#{jid}.#{Time.now.to_f}.repeated", "")
  end
end

def pause(word)
  puts word
  $stdin.gets
end

# Returns the jobs that are missing once no job was done for `patience` seconds.
def wait_for_jobs(jobs, patience)
  missing, deadline = jobs.to_a, Time.now + patience
  while missing.any? && Time.now < deadline
    sleep 0.2
    deadline = Time.now + patience if missing.reject! { |number| File.exist?("#{number}.done") }
  end
  missing
end

def run_jobs
  first, second = (0...JOBS / 2), (JOBS / 2...JOBS)
  first.each { |number| Work.perform_async(number) }
  raise "wrong without a failure" if wait_for_jobs(first, 60).any? || Dir["*.repeated"].any?
  pause "halfway"
  second.each do |number|
    Work.perform_async(number)
    sleep 0.005
  end
  lost = wait_for_jobs(second, 20)
  raise "#{lost.size} jobs are lost" if lost.size > MAX_AFFECTED
  lost.each { |number| Work.perform_async(number) }
  raise "a job is lost twice" if wait_for_jobs(second, 20).any?
  repeated = Dir["*.repeated"].size
  raise "#{repeated} jobs were delivered again" if repeated > MAX_AFFECTED
  puts "result #{JOBS} jobs done once; #{lost.size} sent again, #{repeated} repeats skipped"
end

$stdout.sync = true
if ARGV == ["worker"]
  Sidekiq.logger.level = :warn
  File.write("empty.rb", "")
  Sidekiq::CLI.instance.parse(%w[--require ./empty.rb --concurrency 4])
  Sidekiq::CLI.instance.run
else
  puts "versions sidekiq #{Sidekiq::VERSION}, redis #{Redis::VERSION}"
  worker = spawn(File.readlink("/proc/self/exe"), __FILE__, "worker")
  begin
    run_jobs
  ensure
    Process.kill("TERM", worker)
    Process.wait(worker)
  end
  pause "finished"
end
