/* POSIX shared memory, with the option shm.
 *
 * shm_open returns a handle: a descriptor of a local, empty file to which mapd gives the object's size, mode and owner. The
 * kernel therefore implements fstat, lseek, dup and inheritance. It refuses to read, write or map a handle, and the library does
 * so instead. */
#pragma once
#include "base.h"

struct handle {
	int fd;
	uint64_t address, token;
	bool read_only;
};

bool is_handle(int fd, struct handle *h); /* keeps errno, takes no lock, and is false without the option shm */
int report(int result);                   /* prints the last failure, unless errno explains it */

/* These do the work of ftruncate, fchmod or fchown, of pread, and of pwrite. what is a constant of ctlsock.h,
 * such as SET_SIZE. */
int change_file(const struct handle *h, int what, uint64_t value);
ssize_t read_file(const struct handle *h, void *into, size_t size, off_t offset);
ssize_t write_file(const struct handle *h, const void *from, size_t size, off_t offset);
