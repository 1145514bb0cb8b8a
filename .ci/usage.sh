# The arguments of .ci/run.

usage() {
	cat <<-'END'
		usage: .ci/run            the gate: the steps that always run, and the deferred
		                          pieces that fit in 25 minutes
		       .ci/run all        every step but current, however long it takes
		       .ci/run STEP...    only these steps; race:2/4 is the second of four
		                          parts of the step race

		The steps, and the number of parts of those that are divided:
	END
	local file step
	for file in .ci/steps/*.sh; do
		step=$(basename "$file" .sh)
		if is_divided "$step"; then
			step+="(${parts_of[$step]})"
		fi
		echo "$step"
	done | fmt
	printf '\nEach step is explained at the top of its file in .ci/steps.\n'
}

is_divided() { ((${parts_of[$1]:-1} > 1)); }

refuse() {
	echo ".ci/run: $*" >&2
	exit 2
}

# check_piece PIECE exits unless the argument names a step, or a part of a step that is divided.
check_piece() {
	local step=${1%%:*} share=${1#*:}
	[ "$step" != all ] || refuse "all cannot be combined with anything else; run .ci/run all"
	[[ $step != */* && -f .ci/steps/$step.sh ]] || refuse "there is no step \"$step\"; .ci/run --help lists the steps"
	[[ $1 == *:* ]] || return 0

	is_divided "$step" || refuse "the step $step has no parts in .ci/plan.sh; run .ci/run $step"
	local example="such as $step:1/${parts_of[$step]}"
	[[ $share =~ ^([1-9][0-9]*)/([1-9][0-9]*)$ ]] || refuse "\"$1\" is not of the form STEP:PART/PARTS, $example"
	local part=${BASH_REMATCH[1]} parts=${BASH_REMATCH[2]}
	((part <= parts)) || refuse "there is no part $part of $parts; choose one from 1 to $parts"
}
