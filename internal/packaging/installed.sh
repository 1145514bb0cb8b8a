#!/bin/sh
# Creates the node's user and directories. It starts nothing, because the node must be configured first.
set -e
if ! getent passwd dmalloc >/dev/null; then
	useradd --system --user-group --home-dir /var/lib/dmalloc --no-create-home --shell /usr/sbin/nologin --comment "dmalloc node" dmalloc
fi
install -d -m 0700 -o dmalloc -g dmalloc /var/lib/dmalloc
if [ ! -e /var/backups/dmalloc ]; then install -d -m 0700 -o dmalloc -g dmalloc /var/backups/dmalloc; fi

# node.conf may hold a token, so only the node may read it. The group did not exist when the file was unpacked, and an earlier
# package may have left the file readable by everyone, or only by root.
conf=/etc/dmalloc/node.conf
if [ -f "$conf" ]; then
	if [ -z "$(find -L "$conf" -user dmalloc -o -group dmalloc -perm -040)" ]; then
		chgrp dmalloc "$conf"
		chmod g=r "$conf"
	fi
	chmod o= "$conf"
fi
# The node.conf of earlier packages also had a default for JOIN, which an upgrade drops if the file was never edited. Only their nodes wrote a
# join.json without "started". The line keeps its old name, which both packages read, so that a downgrade works.
joined=/var/lib/dmalloc/join.json
if [ -f "$conf" ] && [ -f "$joined" ] && grep -q '"known"' "$joined" && ! grep -q '"started"' "$joined" && ! grep -q '^[[:space:]]*[A-Z]' "$conf"; then
	printf '\n# The default of the package that this node was set up with.\nJOIN=127.0.0.1:7000\n' >>"$conf"
fi
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
