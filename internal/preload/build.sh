#!/usr/bin/env bash
# Compiles the C libraries into lib, so that a program built afterwards needs no compiler where it runs.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/c"
export LC_ALL=C
library=../lib/$(cat ./* | sha256sum | cut -c1-16).so
threads=../lib/$(cat ./* ../threads/* | sha256sum | cut -c1-16).so
if [[ ! -s $library ]]; then
	rm -f ../lib/*.so
	cc @flags -shared -s -o "$library" ./*.c -ldl
fi
if [[ ! -s $threads && $(cc -dumpmachine) == x86_64-* ]]; then
	find ../lib -name '*.so' ! -samefile "$library" -delete
	cd ../threads
	cc @../c/flags @flags -shared -s -o "$threads" ./*.c -ldl
fi
