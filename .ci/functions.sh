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
#
# In Go 1.26, all timers of a synctest bubble share one context of the race detector, which can crash if two threads fire them at once.
# The tests of owner, member and integration fire enough timers for that, so they run on one thread.
race_test() { GORACE=atexit_sleep_ms=0 go test -tags long -timeout 40m -race "$@"; }

# lower_priority NICENESS gives the step only the processor time that the tests leave.
lower_priority() { renice -n "$1" -p $$ >/dev/null; }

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

# build_packages builds the packages in dist, unless an earlier step has. If they cannot be checked here, it ends the step.
build_packages() {
	if ! git rev-parse -q --verify HEAD >/dev/null; then
		unchecked "the packages" "they take their version from git, and this is not a checkout"
		exit
	elif ! can_install; then
		unchecked "the packages" "this needs root on Debian"
		exit
	fi
	[ -e "$work/packaged" ] || ./package.sh
	touch "$work/packaged"
}

# build_fuzzers builds $work/PACKAGE.fuzz for each package with fuzz targets, unless an earlier step has. Unlike -fuzz, this
# instruments only the package under test. Its dependencies are not compiled again, and the fuzzer has far fewer counters to scan
# after each input. Inlining would cost more time than it saves.
build_fuzzers() {
	local package instrument flags="-dwarf=false -c=1 -d=libfuzzer"
	for package in $(fuzz_targets | cut -d' ' -f1 | uniq); do
		instrument=("-gcflags=$flags -l")
		[ "$package" != internal/core/tables ] || instrument+=("-gcflags=github.com/fxamacker/cbor/...=$flags")
		[ -x "$work/$package.fuzz" ] || go test -c "${instrument[@]}" -ldflags='-s -w' -o "$work/$package.fuzz" "./$package"
	done
}

# The lists of packages and tests are derived from the source, so that code keeps its checks when it moves.
test_files() { grep -rlE --include='*_test.go' "$1" .; }
tagged() { test_files "^//go:build (.* )?$1\b"; }
test_names() { xargs grep -hoE '^func (Test|Fuzz|Example)\w*' | cut -c6- | sort -u | paste -sd'|'; }
packages() { xargs dirname | sort -u; }
long_packages() { tagged long | packages; }
long_integration_tests() { echo "^($(tagged long | grep '^./internal/integration/' | test_names))\$"; }
planted_packages() { tagged planted | xargs grep -l '^func TestPlant' | packages; }
fuzz_targets() { grep -rEo --include='*_test.go' '^func Fuzz[A-Za-z]+' . | sed -E 's#^\./(.*)/[^/]+:func (Fuzz.*)#\1 \2#' | sort; }

# The race detector covers every test that starts a cluster in its process, and all of the client and the server except
# packages whose tests are single-threaded or need processes.
raced_packages() {
	{
		test_files '"dmalloc/internal/testing/testcluster"'
		test_files . | grep -E '^\./(certs|client|node|repl|internal/(integration|server|testing/memnet))/|^\./(internal/(core/(company/pagestore|leases/cache)|transport|lab/drill))/[^/]+$'
	} | packages | grep -vE '/testdata/|^\./cmd/|/repl/(hexdump|top)$|/server/(programs/mapd|company/(owner/raw|owner/tanlog|spill)|snapshots/chunkstore)$'
}
