#!/usr/bin/env bash
# Runs the tests with the toolchain and the build flags of run.sh, so that nothing is compiled twice. CI runs go vet separately.
# Usage: ./test.sh [arguments of go test]. Packages are relative to this directory, and the default is all of them,
# including those of the module cmd/dmalloc-bench.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")" >/dev/null
# shellcheck source=/dev/null
source internal/packaging/toolchain.sh
select_go || exit 3
# Under the limit of run.sh, compiling the integration tests would spend most of its time collecting garbage.
GOMEMLIMIT=${GOMEMLIMIT:-2GiB} set_build_flags
modules=(.)
if [[ ${1:--} == -* && " $*" != *" ./"* && " $*" != *" dmalloc/"* ]]; then
	set -- ./... "$@"
	modules+=(cmd/dmalloc-bench)
fi
# The timeout is only there to end a test that hangs. On a slow or busy machine, the integration tests need more than the
# 10 minutes that go test allows a package by default.
status=0
for module in "${modules[@]}"; do
	go test -C "$module" -vet=off -timeout=30m "$@" || status=$?
done
exit "$status"
