-- Reads a key or LOAD_PATH, or writes LOAD_VALUE. load.py describes the settings, the pace and the output.

local ffi = require("ffi")
ffi.cdef([[
  typedef struct { long seconds, nanoseconds; } timespec;
  int clock_gettime(int clock, timespec *time);
]])
local CLOCK_MONOTONIC, TICK_SECONDS, OVERDUE_SECONDS, REFRESH_SECONDS = 1, 0.1, 0.2, 0.2

wrk.path = os.getenv("LOAD_PATH") or "/v1/kv/" .. os.getenv("LOAD_KEY")
wrk.body = os.getenv("LOAD_VALUE")
wrk.method = wrk.body and "PUT" or "GET"
wrk.headers["Authorization"] = "Bearer " .. os.getenv("SLKV_TOKEN")

local time, due, refreshed_at, rate, only_thread = ffi.new("timespec"), 0, 0, nil, nil
overloaded, last_error = 0, "" -- global, so that `done` can read them from the thread

function setup(thread)
  only_thread = thread
end

function delay()
  ffi.C.clock_gettime(CLOCK_MONOTONIC, time)
  local now = tonumber(time.seconds) + tonumber(time.nanoseconds) / 1e9
  if now > refreshed_at + REFRESH_SECONDS then
    local file = assert(io.open(os.getenv("LOAD_RATE_FILE")))
    rate, refreshed_at = file:read("*n"), now
    file:close()
  end
  due = math.max(due + 1 / rate, now - OVERDUE_SECONDS)
  return math.max(0, math.ceil(1000 * (due - due % TICK_SECONDS - now)))
end

function response(status, _, body)
  if status >= 400 then
    local problem = body:match("/problems/([%w-]+)") or ""
    if problem == "overloaded" then
      overloaded = overloaded + 1
    else
      last_error = status .. " " .. problem
    end
  end
end

function done(summary)
  local errors, refused = summary.errors, only_thread:get("overloaded")
  local outcomes = {
    answered = summary.requests - errors.status,
    overloaded = refused,
    ["error status, last " .. only_thread:get("last_error")] = errors.status - refused,
    ["connect error"] = errors.connect,
    ["read error"] = errors.read,
    ["write error"] = errors.write,
    timeout = errors.timeout,
  }
  local fields = {}
  for outcome, count in pairs(outcomes) do
    if count > 0 then
      table.insert(fields, string.format('"%s": %d', outcome, count))
    end
  end
  print("{" .. table.concat(fields, ", ") .. "}")
end
