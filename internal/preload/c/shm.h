/* POSIX shared memory, with the option shm.
 *
 * shm_open returns a handle: a descriptor of a local, empty file to which mapd gives the object's size, mode and owner. The kernel
 * therefore implements fstat, lseek, dup and inheritance. It refuses to read, write or map a handle, and the library does so instead.
 *
 *	shm.c       names and permissions      shm_io.c    read, write and their variants     shm_exec.c     keeping the option across exec
 *	shm_attr.c  size, mode and owner       shm_map.c   mmap and related calls             shm_format5.c  clusters that cannot resize */
#pragma once
#include "view.h"

struct handle {
	int fd;
	uint64_t address, token;
	bool read_only;
};

bool is_handle(int fd, struct handle *h); /* keeps errno, takes no lock, and is false without the option shm */
uint64_t new_request_id(void);
int report(int result); /* prints the last failure, unless errno explains it */

int change_file(const struct handle *h, int what, uint64_t value);
ssize_t read_file(const struct handle *h, void *into, size_t size, off_t offset);
ssize_t write_file(const struct handle *h, const void *from, size_t size, off_t offset);

int format5_create(const char *name, int flags);
bool format5_unlink(const char *name);
int format5_first_size(int fd, off_t size); /* 1: fd is not a descriptor of format5_create */
int format5_resize(const struct handle *h, off_t size, bool at_least);
int format5_clear(const struct handle *h);
