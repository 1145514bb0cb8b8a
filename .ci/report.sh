# The last lines of the output of .ci/run.

planned=() # the pieces that a complete run would have

# report STATUS prints the failures, the times, and everything that was not checked.
report() {
	touch "$work"/{times,results,unchecked}
	print_failures
	print_times

	local failed missing unchecked
	failed=$(awk '$2 == "FAILED" { print $1 }' "$work/times" | xargs)
	missing=$(printf '%s\n' "${planned[@]}" | grep -vxFf <(cut -d' ' -f1 "$work/times") || true)
	unchecked=$({ cat "$work/unchecked" && skipped_tests; } | sort -u)
	if [ -n "$missing" ]; then
		printf 'These did not run, or not to their end. To run everything, use .ci/run all.\n%s\n\n' "$(fmt <<<"$missing")"
	fi

	if [ -n "$failed" ]; then
		echo "The run failed. To repeat what failed, run: .ci/run $failed"
	elif (($1 != 0)); then
		echo "The run was interrupted."
	elif [ -n "$unchecked" ]; then
		printf 'No check failed, but these checked NOTHING in this run:\n%s\n' "$unchecked"
	else
		echo "Every check of the steps that ran has passed."
	fi
}

# print_failures repeats the end of the output of each piece that failed, because other pieces have printed much since.
print_failures() {
	local piece result log
	while read -r piece result _ _ _ log; do
		if [ "$result" = FAILED ]; then
			printf '\n== %s failed; its output ended with:\n' "$piece"
			tail -n 40 "$log"
		fi
	done <"$work/times"
}

print_times() {
	awk -v wall="$SECONDS" '
		BEGIN { printf "\n%-22s %8s %8s\n", "step", "wall (s)", "CPU (s)" }
		{ printf "%-22s %8.0f %8.0f  %s\n", $1, $3, $4 + $5, $2; cpu += $4 + $5 }
		END { printf "%-22s %8.0f %8.0f\n\n", "whole run", wall, cpu }' "$work/times"
}

# skipped_tests lists the tests that were only skipped. One that the race detector skips may have passed in another step.
# Measurements assert nothing, so they are left out.
skipped_tests() {
	sort -u "$work/results" | awk -F'\t' '
		$1 == "PASS" { passed[$2, $3] = 1 }
		$1 == "SKIP" && !passed[$2, $3]++ && $4 !~ /DMALLOC_MEASURE/ { sub(/^ */, "", $4); print $2 " " $3 ": skipped: " $4 }'
}
