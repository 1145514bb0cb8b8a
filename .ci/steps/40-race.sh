# Runs the tests with the race detector, except for those of the step bubbles.
race() {
	local owner=./internal/server/company/owner member=./internal/server/cluster/member status=0
	race_test "$@" -cpu 1 -run "$(long_integration_tests)" ./internal/integration >"$work/integration.log" 2>&1 &
	local integration=$!
	race_test "$@" $(raced_packages | grep -vx -e ./internal/integration -e "$owner" -e "$member") || status=$?
	race_test "$@" -cpu 1 "$owner" "$member" || status=$?
	wait "$integration" || status=$?
	cat "$work/integration.log"
	return "$status"
}
tested race
