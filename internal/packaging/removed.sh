#!/bin/sh
# Keeps the data and the backups. A purge deletes the user only if there are none.
set -e
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
if [ "$1" = purge ]; then
	rmdir /var/lib/dmalloc /var/backups/dmalloc 2>/dev/null || true
	if [ ! -e /var/lib/dmalloc ] && [ ! -e /var/backups/dmalloc ] && getent passwd dmalloc >/dev/null; then userdel dmalloc; fi
fi
