# Runs the tests with the race detector. By default, each test binary sleeps for a second before it exits.
#
# In Go 1.26, all timers of a synctest bubble share one context of the race detector, which can crash if two threads fire them at once.
# The tests of owner, member and integration fire enough timers for that, so they run on one thread, the last in two processes.
race() {
	local test=(env GORACE=atexit_sleep_ms=0 go test -tags long -timeout 40m -race "$@") half='^Test[A-N]' status=0
	local owner=./internal/server/company/owner member=./internal/server/cluster/member
	"${test[@]}" -cpu 1 -run "$half" ./internal/integration >"$work/half1.log" 2>&1 &
	local first=$!
	"${test[@]}" -cpu 1 -skip "$half" ./internal/integration >"$work/half2.log" 2>&1 &
	local second=$!
	"${test[@]}" $(raced_packages | grep -vx -e ./internal/integration -e "$owner" -e "$member") || status=$?
	"${test[@]}" -cpu 1 "$owner" "$member" || status=$?
	wait "$first" || status=$?
	wait "$second" || status=$?
	cat "$work"/half[12].log
	return "$status"
}
tested race
