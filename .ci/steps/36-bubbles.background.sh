# Runs the quick integration tests with the race detector. They use virtual time, so they can have what the long tests leave idle.
lower_priority 19
bubbles() {
	local long half='^Test[A-N]' status=0
	long=$(long_integration_tests)
	race_test "$@" -cpu 1 -run "$half" -skip "$long" ./internal/integration >"$work/half.log" 2>&1 &
	race_test "$@" -cpu 1 -skip "$half|$long" ./internal/integration || status=$?
	wait $! || status=$?
	cat "$work/half.log"
	return "$status"
}
tested bubbles -timeout 80m # at this priority, they may wait for as long as the long tests run
