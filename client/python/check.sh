#!/usr/bin/env bash
# Checks the Python client: style, types, and tests against real clusters. Arguments go to pytest.
# With --install, it only installs the missing tools, which requires root on Debian.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
python=${PYTHON:-/usr/bin/python3}

missing=()
for module in flake8 mypy pytest numpy redis hiredis pip setuptools wheel; do
	"$python" -c "import $module" 2>/dev/null || missing+=("python3-$module")
done
for program in git redis-server; do
	command -v "$program" >/dev/null || missing+=("$program")
done
if ((${#missing[@]})); then
	if [ "${1-}" != --install ] || [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
		echo "cannot check the Python client without ${missing[*]}; install them, or set PYTHON to an interpreter that has them" >&2
		exit 1
	fi
	apt-get update -q
	DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${missing[@]}"
fi
[ "${1-}" != --install ] || exit 0

"$python" -m flake8 --extend-exclude build,.venv .
"$python" -m mypy --strict src
"$python" -m pytest -q -ra "$@"
