/* A view is a mapping of a shared memory in this process. */
#pragma once
#include "door.h"

struct view {
	uint64_t address, token, size, claim; /* as mapd answers OPEN */
	char *start;
	size_t offset, length;
	int prot;
	int uffd;    /* stays open: without any descriptor of it, missing pages would read as zeros. -1: pages are copied */
	ino_t inode; /* of that, for the program may close it and use its number again */
	void *file;  /* where pages are copied: a mapping that keeps the claim */
	int opens;   /* by dm_open; 0: it was made by mmap */
	struct view *next;
};

extern pthread_mutex_t views_lock;
extern struct view *_Atomic views;

int view_open(struct view *v, const char *name, size_t size, int flags); /* returns the memory's file */
int view_map(struct view *v, int fd, int place);                         /* view_map, view_at and view_drop need the lock */
struct view *view_at(const void *p, size_t size);
void view_drop(struct view *v);
int view_unlink(const char *name, int flags);
void views_in_child(void), holds_in_child(void);
