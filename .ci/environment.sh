# The environment of all steps.
source internal/packaging/toolchain.sh
select_go
export CGO_ENABLED=1 DEBIAN_FRONTEND=noninteractive
# Tests of programs on cluster memory fail where they would be skipped.
export DMALLOC_MUST_MAP=1
# Properties are tried on the same cases each time, so that the verdict is about the change. go test alone draws new ones.
export RAPID_SEED=${RAPID_SEED:-1}
# The flags are those of run.sh and test.sh. go vet has a step of its own, so go test need not repeat it.
GOFLAGS="$(go env GOFLAGS) -vet=off"
export GOFLAGS
GOMEMLIMIT=2GiB set_build_flags
# Whoever unpacked the source, git may say which commit it is.
export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory GIT_CONFIG_VALUE_0=$PWD
# The steps share this directory.
work=$(mktemp -d)
export work
