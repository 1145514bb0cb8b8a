# Runs tests with the race detector. The steps race-integration and race-long have those of package integration.
selected=$(raced_packages | grep -vx ./internal/integration | this_part)
one_thread='/server/(company/owner|cluster/member)$' # see race_test

if grep -qvE "$one_thread" <<<"$selected"; then
	tested race_test $(grep -vE "$one_thread" <<<"$selected")
fi
if grep -qE "$one_thread" <<<"$selected"; then
	tested race_test -cpu 1 $(grep -E "$one_thread" <<<"$selected")
fi
