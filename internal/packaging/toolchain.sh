# Functions that run.sh, test.sh, package.sh and CI share: select a Go toolchain and its flags, and build with a progress display.
# This file is sourced, and must work with the bash 3.2 of macOS.

# github.com/cockroachdb/swiss, which Pebble imports, depends on the layout of the Go runtime's maps, and refuses to compile
# with a Go that its authors have not checked. go.mod can demand a newer Go but not an older one, so the limit is here.
supported_go='^go1\.27\.[0-9]+'
supported_go_text="Go 1.27"
fallback_go=go1.27.5

say() { echo "${0##*/}: $*" >&2; }

# go_setting GO NAME prints a setting of that go command. Outside the module, go.mod cannot make it switch toolchains.
go_setting() { (cd / && "$1" env "$2"); }

# installed_gos prints the go commands on PATH, including those named like go1.27.5, and those in ~/sdk.
installed_gos() {
	local IFS=: directory go
	for directory in $PATH "${HOME:-}"/sdk/go1.*/bin; do
		for go in "$directory"/go "$directory"/go1.*; do
			[[ ! -f $go || ! -x $go ]] || echo "$go"
		done
	done
}

# select_go changes the environment so that `go` is a supported version, or explains why it cannot and fails. It prefers the
# default go, then another installed one, then a download. It sets go_description for build_go.
select_go() {
	local found='' chosen=${GOTOOLCHAIN:-} settings go version root problem
	if command -v go >/dev/null; then
		if ! found=$(go_setting go GOVERSION); then
			say "\`go env\` failed; repair the Go installation, or correct GOTOOLCHAIN if it is set"
			return 1
		fi
		go_description=$found
		[[ ! $found =~ $supported_go ]] || return 0
		found=${found:-an old Go} # GOVERSION is empty before Go 1.16
		# Only the environment and `go env -w` express the user's choice. Some distributions make "local" the default.
		settings=$(go_setting go GOENV)
		[[ -n $chosen || ! -f $settings ]] || chosen=$(sed -n 's/^GOTOOLCHAIN=//p' "$settings")
		if [[ $chosen == go1* && $chosen != *+* ]]; then
			say "warning: dmalloc needs $supported_go_text, but GOTOOLCHAIN is $chosen; if the build fails, use GOTOOLCHAIN=$fallback_go"
			return 0
		fi
	fi

	unset GOROOT # it would describe the default go
	while IFS= read -r go; do
		version=$(GOTOOLCHAIN=local go_setting "$go" GOVERSION 2>/dev/null) || continue
		[[ $version =~ $supported_go ]] || continue
		root=$(GOTOOLCHAIN=local go_setting "$go" GOROOT)
		export PATH=$root/bin:$PATH GOTOOLCHAIN=local
		go_description="$version from $root${found:+, because $found is not supported}"
		return 0
	done < <(installed_gos)

	if [[ -z $found ]]; then
		say "Go is not installed; install $supported_go_text from https://go.dev/dl/ and add it to PATH"
		return 1
	elif [[ $chosen == local || $chosen == *path ]]; then
		problem="GOTOOLCHAIN=$chosen forbids downloading another version; to allow it, set GOTOOLCHAIN=auto"
	elif ! version=$(GOTOOLCHAIN=$fallback_go go_setting go GOVERSION); then
		problem="the download of $fallback_go failed; check the network and GOPROXY, and try again"
	elif [[ $version =~ $supported_go ]]; then
		export GOTOOLCHAIN=$fallback_go
		go_description="GOTOOLCHAIN=$fallback_go, because $found is not supported"
		return 0
	else
		problem="that version cannot download another; Go 1.21 and later can"
	fi
	say "dmalloc needs $supported_go_text, but found $found (see \"Go versions\" in docs/platforms.md)"
	say "$problem"
	say "alternatively, install $fallback_go from https://go.dev/dl/ and add it to PATH"
	return 1
}

# set_build_flags makes builds cheaper. Go reuses a compiled package only under the same flags, so run.sh, test.sh and CI all use
# these. The user's own settings override them.
#
#   -trimpath     lets clones in different directories share what they have compiled
#   -dwarf=false  omits debugging information, which stack traces and profiles do not need
#   -c=1          uses one thread for each package
#   -toolexec     makes the compiler and the linker collect garbage rarely; tests keep the default collector
#   -Og           compiles SQLite in a third of the time of -Os; queries are as fast, and loading rows takes about a tenth longer
# shellcheck disable=SC2089,SC2090 # the go command interprets the quotes
set_build_flags() {
	local tools="env GOGC=${GOGC:-off} GOMEMLIMIT=${GOMEMLIMIT:-512MiB}"
	GOFLAGS="-trimpath '-gcflags=all=-dwarf=false -c=1' -ldflags=-w '-toolexec=$tools' $(go env GOFLAGS)"
	CGO_CFLAGS=$(go env CGO_CFLAGS)
	[[ $CGO_CFLAGS != "-O2 -g" ]] || CGO_CFLAGS=-Og
	export GOFLAGS CGO_CFLAGS
}

# build_go OUTPUT [FLAG...] builds ./cmd/dmalloc and shows the progress. It prints nothing if nothing needs compiling.
build_go() (
	set -o pipefail
	go build -v -o "$@" ./cmd/dmalloc 2>&1 | show_progress "${@:2}" >&2
)

# show_progress [FLAG...] reads the output of `go build -v`, which names each package as its compilation starts. A terminal
# gets one line that is updated and finally erased; anything else gets a line for each quarter of a long build.
show_progress() {
	local line total='' started=0 quarter=0 erase=''
	[[ ! -t 1 || ${TERM:-dumb} == dumb ]] || erase=$'\r\033[K'
	while IFS= read -r line; do
		if [[ $line == "go: downloading "* ]]; then
			[[ -n ${downloading:-} ]] || say "downloading dependencies"
			local downloading=yes
		elif [[ ! $line =~ ^[[:alnum:]_./~-]+$ ]]; then
			printf '%s%s\n' "$erase" "$line" # a warning or an error
		else
			if [[ -z $total ]]; then # counted only now, so that an up-to-date binary starts without this delay
				say "building with $go_description"
				total=$(go list "$@" -deps -f '{{if .Stale}}.{{end}}' ./cmd/dmalloc 2>/dev/null | grep -c .) || true
			fi
			started=$((started + 1))
			((total >= started)) || total=$started # some packages may have finished before they were counted
			if [[ -n $erase ]]; then
				printf '%s%s: compiling package %d of %d' "$erase" "${0##*/}" "$started" "$total"
			elif ((total >= 100 && started * 4 / total > quarter && quarter < 3)); then
				quarter=$((quarter + 1))
				say "compiling package $started of $total"
			fi
		fi
	done
	[[ -z $total ]] || printf '%s' "$erase"
}
