#!/bin/bash
# Writes the data directories that stored_test.go opens. Each holds a state that only an old release could produce.
#
# Usage: make.sh DIR
#
# DIR has the programs dmalloc-4, dmalloc-5, dmalloc-7 and dmalloc-8: the releases of those data formats.
set -euo pipefail

programs=$(realpath "$1")
out=$(dirname "$(realpath "$0")")
port=${PORT:-27100}
http=127.0.0.1:$((port + 1))
work=$(mktemp -d)
launcher=
trap '[ -z "$launcher" ] || stop; rm -rf "$work"' EXIT
cd "$work"

# start FORMAT NAME [OPTION...] starts a cluster of one node in the directory NAME.
start() {
	local format=$1 name=$2
	shift 2
	"$programs/dmalloc-$format" up -q -n 1 --memory 64MiB --data "$name" --port "$port" --http "$http" "$@" -c 'sleep 3600' >/dev/null &
	launcher=$!
	for _ in {1..100}; do
		sleep 0.2
		kill -0 "$launcher" # ends the script if the port was taken, for example
		shell "$format" t 2>/dev/null && return
	done
	echo "the cluster $name did not start" >&2
	exit 1
}

stop() {
	kill "$launcher"
	wait "$launcher" || true # it reports the signal
	launcher=
}

# shell FORMAT COMMANDS runs commands in the shell of a release.
shell() {
	"$programs/dmalloc-$1" shell --connect "127.0.0.1:$port" -e -c "$2" >/dev/null
}

# keep NAME stops the cluster, and stores its node's directory.
keep() {
	stop
	tar -C "$1/node-0" --sort=name --owner=0 --group=0 -czf "$out/$1.tar.gz" .
}

# keyed KEY METHOD PATH BODY sends a request with an idempotency key.
keyed() {
	curl -fsS -o /dev/null --noproxy '*' -X "$2" -H "Idempotency-Key: $1" -d "$4" "http://$http$3"
}

# Names that only the directory knows, and a snapshot without registers. The release of format 4 has no names, so its free leaves
# one behind.
start 5 names-5 --companies 2
shell 5 'm 64; name _ old; m 64; name _ freed; m 64; name _ dangling; reg w 1 old'
shell 4 'f 0x500000001040'
shell 5 'snap; reg w 1 new'
keep names-5

# A full company with keys that cost nothing.
start 5 full-5 --companies 1 --memory 16MiB
shell 5 "m 1MiB; name _ spare; kv table t text int; $(printf 'kv put t %0200d 1; ' {1..400})"
for size in 4MiB 512k 64k 4k 512 16; do
	while shell 5 "m $size" 2>/dev/null; do :; done
done
keep full-5

# A backup from generation 2, and a new cluster that has restored it. That cluster's versions are ahead of its generation.
start 7 origin
shell 7 'kv table t text int; snap; snap restore last --yes; snap; snap restore last --yes; kv put t k 1'
shell 7 "snap; snap save last $work/backup.snap"
stop
start 7 ahead-7
shell 7 "snap load $work/backup.snap; snap restore last --yes"
keep ahead-7

# Stored lookups of keyed requests: one by name that has only an address, and some in a table without a basis.
start 8 keyed-8 --companies 3
shell 8 'm 64 as x; kv table t text int'
keyed add POST /v1/memory/x/add '{"delta":1}'
for i in {0..7}; do
	keyed "put$i" PUT "/v1/tables/t/$i" 1
done
keep keyed-8

# Gaps between values, which format 7 never closed, and a snapshot that has them too. One key in ten remains.
start 7 gaps-7
shell 7 'kv table sessions text text'
for first in {0..590..10}; do
	puts=$(printf 'kv put sessions kept/%d "%01000d"' "$first" "$first")
	for i in $(seq $((first + 1)) $((first + 9))); do
		puts+=$(printf '; kv put sessions removed/%d "%01000d"' "$i" "$i")
	done
	shell 7 "$puts"
done
shell 7 'kv rm sessions --prefix removed/ --yes; snap'
keep gaps-7
