#!/usr/bin/env bash
# Prints the licence notices of Go and of every module that is linked into dmalloc. Fails if a module has none.
# Run it in the root of the repository.
set -euo pipefail
export LC_ALL=C

# section TITLE ROOT DIRECTORY… prints the notices in the directories, which are ROOT or below it.
section() {
	local title=$1 root=$2 files file
	shift 2
	files=$(find "$@" -maxdepth 1 -type f ! -name '*.go' \( -iname '*licen[cs]e*' -o -iname 'copying*' -o -iname 'copyright*' \
		-o -iname 'notice*' -o -iname 'patents*' -o -ipath '*/licenses/*' \) | sort -u)
	if [[ -z $files ]]; then
		echo "notices.sh: $title has no licence file; find out whether it may be distributed" >&2
		exit 1
	fi
	while read -r file; do
		printf '\n========\n%s: %s\n========\n\n' "$title" "${file#"$root"/}"
		cat "$file"
	done <<<"$files"
}

cat <<'END'
dmalloc includes the software listed below. These notices apply to that software, not to dmalloc itself.
The source of each module is available with: go mod download MODULE@VERSION
SQLite, which github.com/mattn/go-sqlite3 includes, is in the public domain.
END
goroot=$(go env GOROOT)
# Some distributions move Go's own licence out of GOROOT. The Go project's modules carry the same text.
[[ -f $goroot/LICENSE ]] || goroot=$(go list -m -f '{{.Dir}}' golang.org/x/sys)
section "Go $(go env GOVERSION)" "$goroot" "$goroot"

# A module that go.mod replaces with a directory is part of dmalloc.
packages=$(go list -deps -f '{{with .Module}}{{if not (or .Main (and .Replace (not .Replace.Version)))}}{{.Path}}@{{.Version}}	{{.Dir}}	{{$.Dir}}{{end}}{{end}}' ./cmd/dmalloc)
while IFS=$'\t' read -r module root; do
	directories=("$root")
	[[ ! -d $root/licenses ]] || directories+=("$root/licenses")
	# Code that a module has copied from elsewhere carries its notice in its own directory, or in one above it.
	while read -r directory; do
		while [[ $directory != "$root" ]]; do
			directories+=("$directory")
			directory=${directory%/*}
		done
	done < <(awk -F'\t' -v module="$module" '$1 == module { print $3 }' <<<"$packages")
	section "$module" "$root" "${directories[@]}"
done < <(cut -f1,2 <<<"$packages" | sort -u)
