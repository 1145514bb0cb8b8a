# Follows the README as a newcomer with a current machine would: in a new root of Debian unstable, as an ordinary user, with the
# newest Go and only the packages that the README names. It tests the last commit. It runs only on request, because its result
# depends on what others release.
if ! can_install; then
	echo "cannot create a Debian root: this step needs root on Debian"
	exit 1
fi
command -v mmdebstrap >/dev/null || { apt-get update -q && apt-get install -y -q mmdebstrap; }
root=$work/root
readme_packages=$(git show HEAD:README.md | sed -n 's/^sudo apt install \([^#]*\).*/\1/p' | xargs)
: "${readme_packages:?the README has no line that begins with sudo apt install}"

# The new root downloads with this machine's settings and certificates. Like `apt install`, it takes recommended packages.
# Xvfb stands in for the newcomer's screen.
apt-config dump | sed -nE '/^Acquire::(Check-|https?::)/p' >"$work/apt.conf"
echo 'APT::Install-Recommends "true";' >>"$work/apt.conf"
mmdebstrap --quiet --variant=minbase --aptopt="$work/apt.conf" --dpkgopt=force-unsafe-io --include="$readme_packages xvfb" unstable "$root"
cp /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
printf '127.0.0.1 localhost %s\n' "$HOSTNAME" >"$root/etc/hosts"

newest=$(go list -m -versions golang.org/toolchain | grep -oE 'go1\.[0-9]+\.[0-9]+' | sort -V | tail -n 1)
cp -r "$(GOTOOLCHAIN=$newest go env GOROOT)" "$root/usr/local/go"

echo 'newcomer:x:1000:1000::/home/newcomer:/bin/bash' >>"$root/etc/passwd"
echo 'newcomer:x:1000:' >>"$root/etc/group"
git clone -q --no-hardlinks . "$root/home/newcomer/dmalloc"
chown -R 1000:1000 "$root/home/newcomer"

# as_newcomer COMMAND... runs in the clone. Its mounts and processes end with it.
as_newcomer() {
	# shellcheck disable=SC2016
	unshare --mount --pid --fork --kill-child bash -ec '
		mount --bind "$0" "$0"
		mount -t proc proc "$0/proc"
		mount --rbind /sys "$0/sys"
		mount --rbind /dev "$0/dev"
		chroot --userspec=newcomer:newcomer "$0" "$@" || exit' "$root" \
		env -i -C /home/newcomer/dmalloc HOME=/home/newcomer USER=newcomer LANG=C.UTF-8 PATH=/usr/local/go/bin:/usr/bin \
		GOPROXY="$(go env GOPROXY)" "$@"
}

as_newcomer sh -ec 'go version; cc --version | head -n 1; dot -V'

TIMEFORMAT='./run.sh 5 took %0R s'
time as_newcomer ./run.sh 5 <<-'END' | tee "$work/session"
	m 100
	trace w _ 11 hello world
	graph /tmp/trace.dot trace
	kill 0
	r _ 11
	revive 0
	graph /tmp/allocations.dot allocations
	graph /tmp/cluster.dot cluster
	graph /tmp/elections.dot elections
END
grep -qx 'hello world' "$work/session"

for graph in /tmp/{allocations,cluster,elections,trace}.dot dotgen/testdata/*.dot; do
	for format in xdot png; do # xdot displays the first
		as_newcomer dot -T"$format" "$graph" >"$work/picture"
		[ -s "$work/picture" ]
	done
	echo "rendered $graph"
done

as_newcomer .ci/xdot_window.py bin/dmalloc

TIMEFORMAT='./test.sh took %0R s'
time tested as_newcomer ./test.sh
