# Functions for the steps.

# unchecked WHAT WHY notes a check that could not be made, for the last lines of the output.
unchecked() { echo "$1: $2" | tee -a "$work/unchecked"; }

# tested runs a go test command. It records which tests were skipped, and repeats failures at the end of the output, where
# thousands of stack traces cannot hide them.
tested() {
	local log=$work/test.$$.log
	"$@" -v 2>&1 | awk -v results="$work/results" -f .ci/results.awk | tee "$log" && return
	printf '\n== summary of the failures\n'
	awk -f .ci/failures.awk "$log"
	return 1
}

# race_test ARGUMENT... is go test with the race detector. By default, each test binary sleeps for a second before it exits.
race_test() { GORACE=atexit_sleep_ms=0 go test -tags long -timeout 80m -race "$@"; }

# lazy_gc runs a program that needs less processor time if it rarely collects garbage.
lazy_gc() { GOGC=400 GOMEMLIMIT=3GiB "$@"; }

# can_install reports whether this is root on Debian.
can_install() { [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; }

# install_node_modules installs the JavaScript tools, unless an earlier step has.
install_node_modules() {
	[ -e "$work/npm" ] || (cd internal/server/web/page/testdata && npm ci --no-audit --no-fund --loglevel=error)
	touch "$work/npm"
}

# build_program builds $work/dmalloc, unless an earlier step has.
build_program() { [ -x "$work/dmalloc" ] || go build -o "$work/dmalloc" ./cmd/dmalloc; }

# The benchmark program is a module of its own, which ./... does not match.
bench=./cmd/dmalloc-bench

# in_each_module COMMAND... runs a command in the root of each module.
in_each_module() {
	"$@"
	(cd "$bench" && "$@")
}

# this_part filters a list of lines down to the share of the piece that is running. Each line belongs to exactly one of the parts.
# An empty share fails, because go test would take it to mean every test, or the current directory.
this_part() {
	awk -v part="$part" -v parts="$parts" '(NR - 1) % parts + 1 == part' | grep . && return
	echo "part $part of $parts has nothing to run; divide the step into fewer parts" >&2
	return 1
}

# exactly turns a list of names into a pattern for go test -run that matches only them.
exactly() { echo "^($(sed 's/[[:punct:]]/\\&/g' | paste -sd'|'))\$"; }

# The lists of packages and tests are derived from the source, so that code keeps its checks when it moves.
# They leave out the benchmark program, whose tests have the step bench.
test_files() { grep -rlE --include='*_test.go' --exclude-dir="${bench##*/}" "$1" "${2:-.}"; } # PATTERN [DIRECTORY]
tagged() { test_files "^//go:build (.* )?$1\b" "${2:-.}"; }                                   # TAG [DIRECTORY]
test_names() { xargs grep -hoE '^func (Test|Fuzz|Example)\w*' | cut -c6- | sort -u; }
packages() { xargs dirname | sort -u; }
long_packages() { tagged long | packages; }
long_tests() { tagged long "$1" | test_names; } # DIRECTORY
fuzz_targets() { grep -rEo --include='*_test.go' '^func Fuzz[A-Za-z]+' . | sed -E 's#^\./(.*)/[^/]+:func (Fuzz.*)#\1 \2#' | sort; }

# The race detector covers every test that starts a cluster in its process, and all of the client and the server except
# packages whose tests are single-threaded or need processes.
raced_packages() {
	{
		test_files '"dmalloc/internal/testing/testcluster"'
		test_files . | grep -E '^\./(certs|client|node|repl|internal/(client|integration|server|testing/memnet))/|^\./(internal/(core/(company/pagestore|leases/cache)|transport|lab/drill))/[^/]+$'
	} | packages | grep -vE '/testdata/|^\./cmd/|^\./internal/e2e$|/repl/(hexdump|top)$|/server/(programs/mapd|company/(owner/raw|owner/tanlog|spill)|snapshots/chunkstore)$'
}
