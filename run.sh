#!/usr/bin/env bash
# Builds dmalloc, starts N nodes on the hosts in ./hostfile, and opens the shell. N defaults to the number of nodes in
# DOTFILE, or to 20. This script must work with the bash 3.2 of macOS.
# Usage: ./run.sh [N] [DOTFILE] [options of dmalloc up]
set -euo pipefail
home=$(cd "$(dirname "${BASH_SOURCE[0]}")" >/dev/null && pwd) # files that are named on the command line are the caller's
nodes=(-n 20)
if [[ "${1:-}" =~ ^-?[0-9]+$ ]]; then
	nodes=(-n "$1")
	shift
elif [[ -n "${1:-}" && "${1:0:1}" != - ]]; then
	nodes=()
	if [[ ! -e "$1" ]]; then
		echo "run.sh: $1 is not a number of nodes or an existing DOT file; usage: ./run.sh [N] [DOTFILE]" >&2
		exit 2
	fi
fi
command -v go >/dev/null || { echo "run.sh: Go is not installed; see README.md" >&2; exit 3; }
if [[ ! -x $home/bin/dmalloc ]]; then
	echo "run.sh: building; the first build is slow because it compiles SQLite" >&2
fi
mkdir -p "$home/bin"
if [[ $OSTYPE == linux* ]]; then
	"$home/internal/preload/build.sh" 2>/dev/null || true # only dmalloc run needs the library, and it reports what is missing
fi
(cd "$home" && go build -o bin/dmalloc ./cmd/dmalloc) || { echo "run.sh: the build failed" >&2; exit 3; }
exec "$home/bin/dmalloc" up ${nodes[@]+"${nodes[@]}"} --hostfile "$home/hostfile" "$@"
