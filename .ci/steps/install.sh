# Installs the programs that the other steps need.
missing=()
while read -r program packages; do
	command -v "$program" >/dev/null || missing+=($packages)
done <<-'END'
	cc gcc libc6-dev
	clang clang
	clang-format-19 clang-format-19
	curl curl
	/usr/bin/git git
	objdump binutils
	ip iproute2
	/usr/sbin/sshd openssh-server
	dot graphviz
	xdot xdot
	man man-db
	openssl openssl
	chromium chromium
	npm nodejs npm
	/usr/bin/redis-server redis-server
	/usr/bin/sqlite3 sqlite3
	/usr/bin/python3 python3
	/usr/bin/memcached memcached
	pyflakes3 pyflakes3
	shellcheck shellcheck
	mkfs.btrfs btrfs-progs
	groff groff-base
	/bin/ps procps
	/usr/sbin/nginx nginx-light
	wrk wrk
END
[ -d /usr/include/boost/interprocess ] && command -v c++ >/dev/null || missing+=(g++ libboost-dev)
dpkg -s libomp-dev >/dev/null 2>&1 || missing+=(libomp-dev)
/usr/bin/python3 -c 'import numpy' 2>/dev/null || missing+=(python3-numpy)
if ((${#missing[@]})) && can_install; then
	apt-get update -q
	apt-get install -y -q "${missing[@]}"
fi
client/python/check.sh --install
