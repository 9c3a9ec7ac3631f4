# A Rack site in two regions, with a rate limit. Rack::Attack counts with INCRBY and EXPIRE, which are plain writes.

require "redis"
require "rack/attack"
require "rack/attack/version"

LIMIT = 300
# Windows count from 1970, so this one does not end during the test.
PERIOD = 2 * Time.now.to_i
HOSTS = ENV.values_at("RING_HOST", "FOLLOWING_HOST")

Rack::Attack.throttle("by user", limit: LIMIT, period: PERIOD) { |request| request.params["user"] }
SITE = Rack::MockRequest.new(Rack::Attack.new(->(_) { [200, {}, ["hello"]] }))

def count_admitted(host, user, requests)
  Rack::Attack.cache.store = Redis.new(host: host, port: ENV.fetch("RING_PORT"), connect_timeout: 2, read_timeout: 10)
  requests.times.count { SITE.get("/?user=#{user}").ok? }
end

# Rack::Attack has one store for each process.
def expect_admitted(expected, user:, requests:, hosts: HOSTS)
  sites = hosts.map do |host|
    fork do
      admitted = count_admitted(host, user, requests)
      abort "#{host} admitted #{admitted} requests of #{user}, not #{expected}" if admitted != expected
    end
  end
  exit 1 unless sites.map { |site| Process.wait2(site).last }.all?(&:success?)
end

def pause(word)
  puts word
  $stdin.gets
end

$stdout.sync = true
puts "versions rack-attack #{Rack::Attack::VERSION}, redis #{Redis::VERSION}"
%w[ann bob greedy].each { |user| expect_admitted(50, user: user, requests: 50) }
pause "halfway"
%w[ann bob].each { |user| expect_admitted(70, user: user, requests: 70) }
# Neither side sees the other side's requests now, so each admits the rest of the limit.
expect_admitted(LIMIT - 2 * 50, user: "greedy", requests: LIMIT)
pause "finished"
expect_admitted(0, user: "greedy", requests: 10)
%w[ann bob].zip(HOSTS) { |user, host| expect_admitted(LIMIT - 2 * (50 + 70), user: user, requests: LIMIT, hosts: [host]) }
puts "result each request of both sites was counted once"
