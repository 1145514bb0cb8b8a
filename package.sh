#!/usr/bin/env bash
# Builds a .deb, an .rpm and a .tar.gz for Linux from the current commit, and writes them to dist. The build is
# reproducible. It requires Go, a C compiler, git and objdump.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
umask 022
export LC_ALL=C CGO_ENABLED=1
nfpm=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1

fail() {
	echo "package.sh: $*" >&2
	exit 1
}
[ "$(uname -s)" = Linux ] || fail "packages can be built only on Linux; use ./run.sh on this system"
for tool in git objdump; do
	command -v "$tool" >/dev/null || fail "$tool is not installed (on Debian: apt-get install git binutils)"
done
# shellcheck source=/dev/null
source internal/packaging/toolchain.sh
select_go
dist=$PWD/dist
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# A clone has the commit and nothing else. Go also finds no version in a worktree of git.
git clone -q --shared . "$work" || fail "cannot determine the version; run this script in a git checkout"
[ -z "$(git status --porcelain)" ] || echo "package.sh: warning: uncommitted changes are not included" >&2
cd "$work"
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
ARCH=$(go env GOARCH)
export SOURCE_DATE_EPOCH ARCH

files=dist/files # what the packages hold
program=$files/bin/dmalloc
internal/preload/build.sh
build_go "$program" -trimpath -buildvcs=true -ldflags='-s -w'
VERSION=$("$program" --version)
VERSION=${VERSION##* }
# The program runs wherever the C library has all functions that it was linked to.
GLIBC=$(objdump -T "$program" | grep -o 'GLIBC_[0-9.]*' | sort -Vu | tail -1)
GLIBC=${GLIBC#GLIBC_}
export VERSION GLIBC

"$program" docs man "$files/man"
gzip -9n "$files"/man/*
for page in "$files"/man/*; do
	section=${page%.gz}
	install -Dm644 -t "$files/share/man/man${section##*.}" "$page"
done
rm -r "$files/man"
mkdir -p "$files"/share/{bash-completion/completions,fish/vendor_completions.d,zsh/site-functions}
"$program" completion bash >"$files/share/bash-completion/completions/dmalloc"
"$program" completion fish >"$files/share/fish/vendor_completions.d/dmalloc.fish"
"$program" completion zsh >"$files/share/zsh/site-functions/_dmalloc"
install -Dm644 -t "$files/lib/systemd/system" internal/packaging/dmalloc.service
install -Dm644 -t "$files/etc/dmalloc" internal/packaging/node.conf
install -Dm644 -t "$files/share/dmalloc" docs/alerts.yaml docs/grafana.json docs/nginx.conf
# Help and error messages refer to the manual's pages.
git ls-files -z docs README.md ':!*.go' | xargs -0 -I{} install -Dm644 {} "$files/share/doc/dmalloc/{}"
internal/packaging/notices.sh >"$files/share/doc/dmalloc/THIRD-PARTY-NOTICES"

mkdir -p "$dist"
rm -f "$dist"/dmalloc[-_]*
for format in deb rpm; do
	go run "$nfpm" package --config internal/packaging/nfpm.yaml --packager "$format" --target "$dist" >&2
done
name=dmalloc-$VERSION-linux-$ARCH
tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" --transform="s,^\.,$name," -C "$files" -c . | gzip -9n >"$dist/$name.tar.gz"
ls "$dist"/dmalloc[-_]*
