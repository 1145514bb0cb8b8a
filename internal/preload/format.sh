#!/usr/bin/env bash
# Formats the C libraries. With --check, it changes nothing, and fails if a file is not formatted.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

# Each major version formats a little differently. Debian 12 and 13 and Ubuntu 24.04 have a package of this name.
formatter=clang-format-19

if ! command -v "$formatter" >/dev/null; then
	echo "$formatter is not installed; run: apt-get install $formatter" >&2
	exit 1
fi
if [[ ${1:-} != --check ]]; then
	"$formatter" -i c/*.[ch] threads/*.[ch]
elif ! "$formatter" --dry-run --Werror c/*.[ch] threads/*.[ch]; then
	echo "run internal/preload/format.sh" >&2
	exit 1
fi
