#!/usr/bin/env bash
# Compiles the C library into lib, so that a program built afterwards needs no compiler where it runs.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/c"
export LC_ALL=C
library=../lib/$(cat ./* | sha256sum | cut -c1-16).so
if [[ ! -s $library ]]; then
	rm -f ../lib/*.so
	cc @flags -shared -s -o "$library" ./*.c -ldl
fi
