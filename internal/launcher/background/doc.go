// Package background lets a launcher run without a terminal, and lets other processes find it by its data directory.
//
//	launcher.lock   locked by the launcher until its process ends; contains the machine's boot ID
//	launcher.json   where the nodes listen, while the cluster is up
//	launcher.log    the log of a detached launcher; launcher.log.1 is the previous one
//
//	BACKGROUND1  No process ID is read from a file. It comes from the kernel, as the owner of a POSIX record lock, so a
//	    crash, a reboot or a copy of the directory leaves nothing that could be mistaken for a running launcher.
//	BACKGROUND2  launcher.json counts only while the lock is held. A launcher deletes an old one before it takes the lock.
//	BACKGROUND3  These files contain no secrets, only the paths of the certificates and the token file.
//
// The record is the content of launcher.json. A POSIX record lock is an fcntl lock, and has nothing to do with it. A process
// loses such a lock when it closes any descriptor of the file, so a launcher must not call Find or Stop, which open
// launcher.lock.
//
// Next: package launcher, the launcher itself.
package background
