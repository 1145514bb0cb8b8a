# Runs every fuzz target. The fuzzer fails an input that takes ten seconds, so it cannot run at the lowest priority.

# build_fuzzer PACKAGE builds $work/PACKAGE.fuzz. Unlike -fuzz, this instruments only the package under test. Its dependencies are
# not compiled again, and the fuzzer has far fewer counters to scan after each input. Inlining would cost more time than it saves.
build_fuzzer() {
	local flags="-dwarf=false -c=1 -d=libfuzzer"
	local instrument=("-gcflags=$flags -l")
	[ "$1" != internal/core/tables ] || instrument+=("-gcflags=github.com/fxamacker/cbor/...=$flags")
	go test -c "${instrument[@]}" -ldflags='-s -w' -o "$work/$1.fuzz" "./$1"
}

# fuzz runs a target for a fixed number of inputs.
fuzz() { # PACKAGE TARGET
	local inputs=10000x said
	case "$1 $2" in
	"message FuzzDecode") inputs=200000x ;;
	"message FuzzDecodeBatch") inputs=100000x ;;
	esac
	if ! said=$(cd "$1" && "$work/$1.fuzz" -test.run '^$' -test.fuzz "^$2\$" -test.fuzztime "$inputs" -test.fuzzminimizetime 20x -test.parallel 1 -test.fuzzcachedir "$work/$1.found" 2>&1); then
		printf '%s\nFAIL %s %s\n' "$said" "$1" "$2"
		return 1
	fi
	if ! grep -q 'baseline coverage' <<<"$said"; then
		echo "FAIL $1 $2: the test binary was built without coverage instrumentation"
		return 1
	fi
	echo "$1 $2: $(grep -o 'execs: [0-9]*' <<<"$said" | tail -n 1)"
}

export -f build_fuzzer fuzz
selected=$(fuzz_targets | cut -d' ' -f1 | uniq | this_part)
xargs -P "$(nproc)" -L 1 bash -c 'build_fuzzer "$@"' build_fuzzer <<<"$selected"
for package in $selected; do
	fuzz_targets | grep "^$package "
done | xargs -P "$(nproc)" -L 1 bash -c 'fuzz "$@"' fuzz
