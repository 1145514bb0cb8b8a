#!/usr/bin/env bash
# Builds dmalloc, starts N nodes on the hosts in ./hostfile, and opens the shell. N defaults to the number of nodes in
# DOTFILE or --data, and otherwise to one per slot, up to 20 (5 with --learn).
# This script must work with the bash 3.2 of macOS.
# Usage: ./run.sh [N] [DOTFILE] [options of dmalloc up]
set -euo pipefail
home=$(cd "$(dirname "${BASH_SOURCE[0]}")" >/dev/null && pwd) # files that are named on the command line are the caller's
# Under mpirun or srun, only the first rank builds dmalloc, which then says what to type instead.
[[ ${OMPI_COMM_WORLD_RANK:-${PMI_RANK:-${SLURM_PROCID:-0}}} == 0 ]] || exit 0
nodes=()
if [[ "${1:-}" =~ ^-?[0-9]+$ ]]; then
	nodes=(-n "$1")
	shift
elif [[ -n "${1:-}" && "${1:0:1}" != - && ! -e "$1" ]]; then
	echo "run.sh: $1 is not a number of nodes or an existing DOT file; usage: ./run.sh [N] [DOTFILE]" >&2
	exit 2
fi
mkdir -p "$home/bin"
( # a subshell, so that dmalloc does not inherit the settings of the build
	cd "$home"
	# shellcheck source=/dev/null
	source internal/packaging/toolchain.sh
	select_go || exit 3
	set_build_flags
	if [[ $OSTYPE == linux* ]]; then
		# The program embeds the C libraries, so they come first. The Go runtime needs only one processor, and compiles meanwhile.
		go build runtime 2>/dev/null &
		internal/preload/build.sh 2>/dev/null || true # only dmalloc run needs them, and it reports what is missing
		wait
	fi
	build_go bin/dmalloc || { say "the build failed"; exit 3; }
) || exit
exec "$home/bin/dmalloc" up ${nodes[@]+"${nodes[@]}"} --hostfile "$home/hostfile" "$@"
