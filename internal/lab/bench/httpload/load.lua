-- A script for wrk that sends random requests from a file, and checks every reply.
-- Arguments: the file (method, path and body on each line, separated by tabs), a random seed, and the text that a reply must contain.
local requests, expected = {}, ""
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
end

function request()
  return requests[math.random(#requests)]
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
