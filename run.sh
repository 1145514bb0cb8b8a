#!/usr/bin/env bash
# Builds what is out of date, starts N nodes by the hostfile beside this script, and opens the shell. Without N there are as
# many nodes as in DOTFILE, or 20.
# Usage: ./run.sh [N] [DOTFILE] [further options of dmalloc up]
set -euo pipefail
home=$(cd "$(dirname "${BASH_SOURCE[0]}")" >/dev/null && pwd) # files that are named on the command line are the caller's
nodes=(-n 20)
if [[ "${1:-}" =~ ^-?[0-9]+$ ]]; then
	nodes=(-n "$1")
	shift
elif [[ -n "${1:-}" && "${1:0:1}" != - ]]; then
	nodes=()
	if [[ ! -e "$1" ]]; then
		echo "run.sh: $1 is neither a number of nodes nor a DOT file; usage: ./run.sh [N] [DOTFILE]" >&2
		exit 2
	fi
fi
command -v go >/dev/null || { echo "run.sh: Go is not installed; see README.md" >&2; exit 3; }
if [[ ! -x $home/bin/dmalloc ]]; then
	echo "run.sh: building (the first build compiles SQLite and takes a minute or two)" >&2
fi
mkdir -p "$home/bin"
"$home/internal/preload/build.sh" 2>/dev/null || true # dmalloc run says what is missing, and nothing else needs it
(cd "$home" && go build -o bin/dmalloc ./cmd/dmalloc) || { echo "run.sh: the build failed" >&2; exit 3; }
exec "$home/bin/dmalloc" up ${nodes[@]+"${nodes[@]}"} --hostfile "$home/hostfile" "$@"
