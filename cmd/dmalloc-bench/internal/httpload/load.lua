-- A script for wrk that sends random requests from a file, and checks every reply.
-- Arguments: the file (method, path and body on each line, separated by tabs), a random seed, the text that a reply must contain,
-- the start of the idempotency keys, and their basis. The last three may be empty.
local requests, expected = {}, ""
local before_key, sent = nil, 0 -- for requests with an idempotency key: the headers up to the key's number, and the last number
local threads = {}
bad, first_bad = 0, "" -- global, so that done can fetch them from a thread

function setup(thread)
  table.insert(threads, thread)
end

function init(args)
  for line in io.lines(args[1]) do
    local method, path, body = line:match("^(.-)\t(.-)\t(.*)$")
    if body == "" then
      table.insert(requests, wrk.format(method, path, {}))
    else
      table.insert(requests, wrk.format(method, path, { ["Content-Type"] = "application/json" }, body))
    end
  end
  math.randomseed(tonumber(args[2]))
  expected = args[3]
  if args[4] ~= "" then
    local basis = args[5] == "" and "" or "\r\nIdempotency-Basis: " .. args[5]
    before_key = basis .. "\r\nIdempotency-Age: 0\r\nIdempotency-Key: " .. args[4]
  end
end

function request()
  local text = requests[math.random(#requests)]
  if not before_key then
    return text
  end
  sent = sent + 1
  local line_end = text:find("\r\n", 1, true)
  return text:sub(1, line_end - 1) .. before_key .. sent .. text:sub(line_end)
end

-- wrk itself counts only statuses from 400 up, and etcd answers 200 for a key that does not exist.
function response(status, _, body)
  if status < 200 or status > 299 or not body:find(expected, 1, true) then
    bad = bad + 1
    if bad == 1 then
      first_bad = "status " .. status .. ": " .. body:sub(1, 200):gsub("%s+", " ")
    end
  end
end

function done(summary)
  local e, thread = summary.errors, threads[1]
  io.write(string.format("result %d %d %d %d %d %d %d %s\n", summary.requests, summary.duration,
    e.connect, e.read, e.write, e.timeout, thread:get("bad"), thread:get("first_bad")))
end
