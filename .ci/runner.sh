# The functions with which .ci/run schedules the steps. A piece is a step, or a part of one such as race:2/4.

deferred_foreground=() deferred_background=() # the pieces of each lane, in the plan's order
declare -A estimate                           # the seconds that each deferred piece takes on a fast machine
declare -A parts_of                           # how many pieces each deferred step has
slowdown=2                                    # a slow machine takes this many times as long
deadline=                                     # when the pieces must have ended, in seconds since the start; empty for never
lanes=()                                      # the process groups of the running stage

# defer LANE STEP PARTS SECONDS adds the pieces of a step to a lane.
defer() {
	local -n pieces=deferred_$1 # another name for that lane's array
	local step=$2 parts=$3 seconds=$4 part piece
	parts_of[$step]=$parts
	for ((part = 1; part <= parts; part++)); do
		piece=$step
		((parts == 1)) || piece+=:$part/$parts
		pieces+=("$piece")
		estimate[$piece]=$seconds
	done
}

# rotate PIECE... prints the pieces, beginning with another one after each commit, so that all get their turn.
rotate() {
	local pieces=("$@") commits first
	commits=$(git rev-list --count HEAD 2>/dev/null) || commits=0
	first=$((commits % ${#pieces[@]}))
	echo "${pieces[@]:first}" "${pieces[@]:0:first}"
}

# fits PIECE reports whether the piece would end before the deadline, even on a slow machine.
fits() { [ -z "$deadline" ] || ((SECONDS + slowdown * ${estimate[$1]} <= deadline)); }

# run_script PIECE runs the step's file in a shell of its own, with the variables part and parts.
run_script() {
	local step part parts
	IFS=:/ read -r step part parts <<<"$1"
	part=${part:-1} parts=${parts:-1} bash -euo pipefail -c 'source .ci/functions.sh; source "$0"' ".ci/steps/$step.sh"
}

# run_piece PIECE runs it, and records its result, its times and the file with its output.
run_piece() {
	local piece=$1 result=passed TIMEFORMAT='%R %U %S'
	local log=$work/${piece//\//-}.log
	printf '\n== %s (at %d s)\n' "$piece" "$SECONDS"
	{ time run_script "$piece" 2>&1 | tee "$log"; } 2>"$log.time" || result=FAILED # time prints to the standard error
	echo "$piece $result $(tail -n 1 "$log.time") $log" >>"$work/times"
}

# run_lane NICENESS PIECE... runs those pieces that fit, one after the other.
run_lane() {
	local piece lane=$BASHPID
	(($1 == 0)) || renice -n "$1" -p "$lane" >/dev/null
	for piece in "${@:2}"; do
		if fits "$piece"; then
			run_piece "$piece"
		fi
	done
}

# run_stage FOREGROUND BACKGROUND runs two lists of pieces side by side, and fails if a piece has failed. An estimate can be too low,
# so it also stops what is still running at the deadline.
run_stage() {
	local foreground background
	read -ra foreground <<<"$1"
	read -ra background <<<"$2"

	: >"$work/background.log"
	set -m # each lane gets a process group, so that it can be stopped with everything that it has started
	run_lane 0 "${foreground[@]}" &
	lanes=($!)
	run_lane 19 "${background[@]}" >>"$work/background.log" 2>&1 &
	lanes+=($!)
	set +m

	if [ -n "$deadline" ]; then
		stop_lanes_at_deadline
	else
		wait "${lanes[0]}"
		wait "${lanes[1]}"
	fi
	lanes=()

	cat "$work/background.log"
	! grep -qs ' FAILED ' "$work/times"
}

# stop_lanes_at_deadline returns earlier if both lanes end by themselves.
stop_lanes_at_deadline() {
	while kill -0 "${lanes[@]}" 2>/dev/null; do
		sleep 1
		if ((SECONDS >= deadline)); then
			stop_lanes
		fi
	done
}

stop_lanes() {
	local lane
	for lane in "${lanes[@]}"; do
		kill -- "-$lane" 2>/dev/null || true
	done
	wait 2>/dev/null
}

finish() {
	local status=$?
	((BASHPID == $$)) || return 0 # a lane that is stopped just as it starts still has this trap
	stop_lanes
	report "$status"
	rm -rf "$work"
}
