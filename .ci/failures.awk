# Summarizes the output of go test: the failed tests with their first lines, the tests that were running at a timeout,
# and where those tests were blocked.
function say(text) { if (said++ < 24) print substr(text, 1, 240) }

/^ *--- FAIL|^panic: |^fatal error: |^WARNING: DATA RACE/ { more = 5 }
/^FAIL\t/ { print }
/^ +FAIL: .*\.txtar:/ { print substr($0, 1, 2000) } # a script reports its failure at the end of a long log
/^(FAIL|ok|goroutine )|^$/ { more = 0 }
more > 0 { more--; say($0) }

/^goroutine / { stack = ""; frames = 0; idle = 0 }
/^testing\.\(\*T\)\.Parallel/ { idle = 1 }
/^\t.*\.go:[0-9]+/ && $1 ~ /^dmalloc\// && frames++ < 5 { stack = stack " " substr($1, 9) }
/^created by testing\.\(\*T\)\.Run/ && stack != "" && !idle { say("test at:" stack) }
