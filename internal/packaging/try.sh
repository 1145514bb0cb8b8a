#!/usr/bin/env bash
# Installs a .deb on this machine, uses it as its users do, and removes it. Needs root, and a Debian that may be changed.
# Usage: try.sh PACKAGE.deb
set -euo pipefail
package=$(realpath "$1")
fail() {
	echo "try.sh: $*" >&2
	exit 1
}
says() { grep -q -- "$1" <<<"$2" || fail "$3 says \"$2\", without \"$1\""; }
if dpkg-query -W dmalloc >/dev/null 2>&1; then fail "dmalloc is installed here already; remove it first"; fi
# At the end the data and the user go, so they have to be of this run.
for dir in /var/lib/dmalloc /var/backups/dmalloc; do
	if [ -e "$dir" ]; then fail "$dir has data already, which this would delete; try the package on another machine"; fi
done
if getent passwd dmalloc >/dev/null; then fail "there is a user dmalloc already, whom this would delete; try the package on another machine"; fi

log=$(mktemp -d)
chmod 755 "$log"
started=()
finish() {
	for pid in "${started[@]}"; do
		kill "$pid" 2>/dev/null || true
		wait "$pid" 2>/dev/null || true
	done
	dpkg --purge dmalloc >/dev/null 2>&1 || true
	rm -rf "$log" /run/dmalloc /var/lib/dmalloc /var/backups/dmalloc
	if getent passwd dmalloc >/dev/null; then userdel dmalloc; fi
}
trap finish EXIT

apt-get install -y -q "$package" >"$log/install" 2>&1 || fail "the package cannot be installed: $(cat "$log/install")"
version=$(dpkg-query -W -f '${Version}' dmalloc)
says "$version" "$(dmalloc --version)" "dmalloc --version"
if [ -n "$(find /proc -maxdepth 1 -user dmalloc)" ]; then fail "installing the package started something"; fi
for file in man/man1/dmalloc.1.gz man/man7/dmalloc-commands.7.gz bash-completion/completions/dmalloc fish/vendor_completions.d/dmalloc.fish zsh/vendor-completions/_dmalloc dmalloc/alerts.yaml dmalloc/grafana.json dmalloc/nginx.conf; do
	[ -s "/usr/share/$file" ] || fail "/usr/share/$file is missing"
done
if command -v man >/dev/null && ! grep -qrs '^path-exclude.*/man' /etc/dpkg/dpkg.cfg.d; then
	says dmalloc.1 "$(man -w dmalloc)" "man -w dmalloc"
fi
# Read from the package, because minimal systems do not install /usr/share/doc.
dpkg-deb --fsys-tarfile "$package" | tar -xO ./usr/share/doc/dmalloc/THIRD-PARTY-NOTICES >"$log/notices"
says '# Error' "$(dpkg-deb --fsys-tarfile "$package" | tar -xO ./usr/share/doc/dmalloc/docs/reference/errors.md)" "the package's manual"
# A module that go.mod replaces with a directory is part of dmalloc.
modules=$(go version -m /usr/bin/dmalloc | awk '
	$1 == "dep" { all[++n] = $2 "@" $3 }
	$1 == "=>" && $2 ~ /^\.\// { n-- }
	END { for (i = 1; i <= n; i++) print all[i] }')
[ -n "$modules" ] || fail "the program does not list its modules"
for module in $modules; do
	grep -qF "$module: " "$log/notices" || fail "the package has no licence notice for $module"
done
if command -v systemd-analyze >/dev/null; then
	systemd-analyze verify --man=no /usr/lib/systemd/system/dmalloc.service || fail "systemd does not accept the unit"
fi

echo "an ordinary user starts a cluster"
cd /tmp
out=$(setpriv --reuid nobody --regid nogroup --clear-groups dmalloc up -n 3 -c 'm 100; w _ 5 hello; r _ 5' 2>"$log/up") || fail "up failed: $(cat "$log/up")"
says '^hello$' "$out" "r _ 5"

unit=/usr/lib/systemd/system/dmalloc.service
conf=/etc/dmalloc/node.conf
private() { [ "$(stat -c '%U:%G %a' "$conf")" = "root:dmalloc 640" ] || fail "$1 leaves $(ls -l "$conf")"; }
private "the installation"
chown root:root "$conf"
chmod 644 "$conf"
dpkg --install "$package" >"$log/install" 2>&1 || fail "the package cannot be upgraded: $(cat "$log/install")"
private "an upgrade from a node.conf that everyone could read"
value() { sed -n "s/^$1=//p" "$unit"; }
service() { # what systemd does with the unit: user, directory, environment, command line
	while IFS= read -r line; do export "${line?}"; done < <(value Environment)
	while IFS= read -r line; do export "${line?}"; done < <(grep '^[A-Z]' "$(value EnvironmentFile)")
	install -d -m "$(value RuntimeDirectoryMode)" -o "$(value User)" "/run/$(value RuntimeDirectory)"
	cd "$(value WorkingDirectory)"
	eval "OPTIONS=\${OPTIONS:-}; exec setpriv --reuid $(value User) --regid $(value User) --clear-groups $(value ExecStart)"
}
start_service() {
	: >"$log/node"
	service >>"$log/node" 2>&1 &
	node=$!
	started+=("$node")
	for _ in {1..600}; do
		if grep -q "is ready" "$log/node"; then return; fi
		kill -0 "$node" 2>/dev/null || fail "the node ended: $(cat "$log/node")"
		sleep 0.1
	done
	fail "the node did not become ready: $(cat "$log/node")"
}
stop_service() {
	kill "$node"
	wait "$node" || fail "the node did not stop cleanly: $(cat "$log/node")"
	unset 'started[-1]'
}

echo "the unit does not restart a node that is not configured"
status=0
out=$(service 2>&1) || status=$?
[ "$status" = "$(value RestartPreventExitStatus)" ] || fail "a node without settings exits with status $status: $out"
says DMALLOC_PEERS "$out" "a node without settings"
setpriv --reuid dmalloc --regid dmalloc --clear-groups test -w "$(value ReadWritePaths | sed 's/^-//')" || fail "the node cannot write backups"

echo "the unit founds a cluster and restarts it"
own=127.0.33.1
sed -i -e "s/^#DMALLOC_PEERS=.*/DMALLOC_PEERS=$own:7000/" -e "s/^#DMALLOC_HTTP=.*/DMALLOC_HTTP=$own:8000/" "$conf"
ask() { setpriv --reuid dmalloc --regid dmalloc --clear-groups dmalloc shell --connect "$own:7000" -c "$1"; }
start_service
ask 'm 100 as greeting; w _ 5 hello' >/dev/null
says '^hello$' "$(dmalloc shell --connect "$own:7000" -c 'r greeting 5')" "root's shell"
out=$(setpriv --reuid nobody --regid nogroup --clear-groups dmalloc shell --connect "$own:7000" -c 'r greeting 5' 2>&1) && fail "another user is admitted"
says 'another Unix user' "$out" "another user's shell"
stop_service
start_service
says '^hello$' "$(ask 'r greeting 5')" "the restarted node"
stop_service
find /var/lib/dmalloc -mindepth 1 -delete

echo "a node joins by the private node.conf of an earlier package, after an upgrade"
mkfifo "$log/in"
# The pipe is opened last, so the output files exist by the time that this script has opened its other end.
# Without credentials, the service joins only a cluster of its own user.
setpriv --reuid dmalloc --regid dmalloc --clear-groups dmalloc up -q -n 3 -o json >"$log/out" 2>"$log/up" <"$log/in" &
started+=($!)
exec 3>"$log/in"
answer() { # what the shell says to a command
	local before
	before=$(wc -l <"$log/out")
	echo "$1" >&3
	for _ in {1..600}; do
		if [ "$(wc -l <"$log/out")" -gt "$before" ]; then
			tail -1 "$log/out"
			return
		fi
		sleep 0.1
	done
	fail "no answer to $1: $(cat "$log/up")"
}
address=$(answer nodes | grep -o '"address":"[^"]*"' | head -1 | cut -d'"' -f4)
printf 'JOIN=%s\nOPTIONS=--host packaged --memory 64MiB\nGOGC=100\n' "$address" >"$conf"
chmod 600 "$conf"
dpkg --install "$package" >"$log/install" 2>&1 || fail "the package cannot be upgraded: $(cat "$log/install")"
start_service
out=$(answer nodes)
says '"id":3,"state":"alive"' "$out" nodes
says '"host":"packaged"' "$out" nodes
stop_service
exec 3>&-
wait "${started[0]}" || fail "the shell failed: $(cat "$log/up")"
started=()

echo "removing the package leaves data and settings"
files=$(dpkg -L dmalloc)
dpkg --remove dmalloc >"$log/remove" 2>&1 || fail "the package cannot be removed: $(cat "$log/remove")"
while read -r file; do
	if [ -f "$file" ] && [ "$file" != /etc/dmalloc/node.conf ]; then fail "$file is left behind"; fi
done <<<"$files"
says "JOIN=$address" "$(cat /etc/dmalloc/node.conf)" "node.conf"
[ -s /var/lib/dmalloc/join.json ] || fail "the node's data is gone"
dpkg --purge dmalloc >"$log/remove" 2>&1 || fail "the package cannot be purged: $(cat "$log/remove")"
[ ! -e /etc/dmalloc ] || fail "a purge leaves the settings"
[ -s /var/lib/dmalloc/join.json ] || fail "a purge deletes the node's data"
echo "the package works"
