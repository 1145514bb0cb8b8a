# The functions with which .ci/run finds, runs and times the steps.
shopt -s extglob nullglob
background= # the process group of the background steps, while their result is outstanding

# step_names FILE... prints the names of those steps.
step_names() { printf '%s\n' "$@" | sed -E 's#.*/([0-9]+-)?([^.]+).*#\2#'; }

# step_file NAME prints the file of that step.
step_file() {
	local file
	for file in .ci/steps/*.sh; do
		[ "$(step_names "$file")" != "$1" ] || { echo "$file" && return; }
	done
	[[ $1 == -* ]] || echo ".ci/run: there is no step \"$1\"" >&2
	echo "usage: .ci/run [STEP...]; without a STEP, it runs all but current. The steps are:" >&2
	step_names .ci/steps/*.sh | fmt >&2
	return 2
}

# run_steps FILE... runs each step in a shell of its own, and ends the run at the first failure.
run_steps() {
	local file name result TIMEFORMAT='%R %U %S'
	for file; do
		kill -0 "$background" 2>/dev/null || wait_for_background
		name=$(step_names "$file") result=passed
		printf '\n== %s (at %d s)\n' "$name" "$SECONDS"
		# In a subshell, the CPU time does not include background steps that end meanwhile.
		(time bash -euo pipefail -c 'source .ci/functions.sh; source "$0"' "$file" 2>&1) 2>"$work/$name.time" || result=FAILED
		echo "$name $result $(tail -n 1 "$work/$name.time")" >>"$work/times"
		[ "$result" = passed ] || exit 1
	done
}

# start_background FILE... runs the steps in a process group of their own, which ends with this script.
start_background() {
	set -m
	run_steps "$@" >"$work/background.log" 2>&1 &
	background=$!
	set +m
}

# wait_for_background prints the output of the background steps, and ends the run if one has failed.
wait_for_background() {
	[ -n "$background" ] || return 0
	local status=0
	wait "$background" || status=$?
	background=
	cat "$work/background.log"
	((status == 0)) || exit "$status"
}

# finish prints the times and the checks that could not run, and cleans up.
finish() {
	local status=$?
	[ -z "$background" ] || kill -- "-$background" 2>/dev/null || true
	touch "$work"/{times,results,unchecked}
	awk -v wall="$SECONDS" '
		BEGIN { printf "\n%-12s %8s %8s\n", "step", "wall (s)", "CPU (s)" }
		{ printf "%-12s %8.0f %8.0f  %s\n", $1, $3, $4 + $5, $2; cpu += $4 + $5 }
		END { printf "%-12s %8.0f %8.0f\n\n", "whole run", wall, cpu }' "$work/times"
	# A test that one step skipped, as under the race detector, may have passed in another. Measurements assert nothing.
	sort -u "$work/results" | awk -F'\t' '
		$1 == "PASS" { passed[$2, $3] = 1 }
		$1 == "SKIP" && !passed[$2, $3]++ && $4 !~ /DMALLOC_MEASURE/ { sub(/^ */, "", $4); print $2 " " $3 ": skipped: " $4 }' >>"$work/unchecked"
	if ((status != 0)); then
		echo "The run failed. To repeat one step, run .ci/run STEP."
	elif [ -s "$work/unchecked" ]; then
		printf 'No check failed, but these checked NOTHING on this machine:\n%s\n' "$(sort -u "$work/unchecked")"
	else
		echo "Every check of these steps ran and passed."
	fi
	rm -rf "$work"
}
