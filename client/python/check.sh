#!/usr/bin/env bash
# Checks the Python client: style, types, and tests against real clusters. Arguments go to pytest.
#   --all      tests the oldest and the newest supported Python, which requires micromamba
#   --lint     only checks the style and the types
#   --install  only installs the Debian packages that are missing, which requires root
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
python=${PYTHON:-/usr/bin/python3}

# The oldest versions are those that pyproject.toml requires.
oldest=(python=3.10 numpy=1.24)
newest=(python=3.15 numpy=2.5)
tools=(pytest=9.1 pip=26.2 setuptools=84.0 wheel=0.48 redis-py=7.4)
environments=${XDG_CACHE_HOME:-$HOME/.cache}/dmalloc/python

# install_environment NAME PACKAGE... creates an environment, unless it was completed with the same packages.
install_environment() {
	local prefix=$environments/$1
	shift
	[ "$(cat "$prefix/packages" 2>/dev/null)" != "$*" ] || return 0
	rm -rf "$prefix"
	micromamba create --yes --prefix "$prefix" --override-channels --channel conda-forge "$@"
	echo "$*" >"$prefix/packages"
}

# start_tests INTERPRETER ARGUMENT... runs pytest in the background, with its own log.
start_tests() {
	local log=$logs/${#pids[@]}
	"$1" --version >"$log"
	# After the limit, the log is still printed. It has the stacks of a test that hangs.
	timeout 25m "$1" -m pytest -q -ra -p no:cacheprovider "${@:2}" >>"$log" 2>&1 &
	pids+=($!)
}

mode=
case ${1-} in
--all | --lint | --install)
	mode=$1
	shift
	;;
esac

missing=()
for module in flake8 mypy pytest numpy redis hiredis pip setuptools wheel; do
	"$python" -c "import $module" 2>/dev/null || missing+=("python3-$module")
done
for program in git redis-server; do
	command -v "$program" >/dev/null || missing+=("$program")
done
if ((${#missing[@]})); then
	if [ "$mode" != --install ] || [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
		echo "cannot check the Python client without ${missing[*]}; install them, or set PYTHON to an interpreter that has them" >&2
		exit 1
	fi
	apt-get update -q
	DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${missing[@]}"
fi
[ "$mode" != --install ] || exit 0

"$python" -m flake8 --extend-exclude build,.venv .
"$python" -m mypy --strict src
[ "$mode" != --lint ] || exit 0

if [ "$mode" = --all ] && ! command -v micromamba >/dev/null; then
	echo "SKIPPED Python ${oldest[0]#*=} and ${newest[0]#*=}: micromamba is not installed; install it to test more than $python"
	mode=
fi
[ "$mode" = --all ] || exec "$python" -m pytest -q -ra "$@"

install_environment oldest "${oldest[@]}" "${tools[@]}"
install_environment newest "${newest[@]}" "${tools[@]}"

# The runs can overlap, because each has its own clusters and temporary directories.
logs=$(mktemp -d)
pids=()
trap 'kill "${pids[@]}" 2>/dev/null || true; rm -rf "$logs"' EXIT
start_tests "$environments/oldest/bin/python" "$@"
start_tests "$environments/newest/bin/python" "$@"
# Only the system's Python has hiredis and the distribution's pip and setuptools. It also repeats the tests that depend
# on the interpreter's version, or on how it was linked.
system_run=${#pids[@]}
start_tests "$python" -k 'benchmark or packaging or interrupts or leaving or copying or instruction or mapping' "$@"
status=0
for i in "${!pids[@]}"; do
	result=0
	wait "${pids[i]}" || result=$?
	# pytest exits with 5 if no test was selected. The files in the arguments may have none for the system's Python.
	if ((i == system_run && result == 5)); then
		result=0
	fi
	((result == 0)) || status=$result
	unset 'pids[i]'
	cat "$logs/$i"
done
exit "$status"
