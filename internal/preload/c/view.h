/* A view is a mapping of a shared memory in this process. */
#pragma once
#include "base.h"

struct view {
	uint64_t address, token, size, claim; /* from mapd's reply to OPEN */
	char *start;
	size_t offset, length;
	int prot;
	int uffd;    /* kept open, or missing pages would read as zeros; -1 if pages are copied instead */
	ino_t inode; /* identifies uffd, because the program may close it and reuse its number */
	void *file;  /* if pages are copied: a mapping of the memory's file, which keeps the claim alive */
	int opens;   /* the reference count of dm_open; 0 if mmap created the view */
	bool read_only;      /* its descriptor was opened with O_RDONLY */
	struct guard *guard; /* the range of a read-only view */
	struct view *next;
};

extern pthread_mutex_t views_lock;
extern struct view *_Atomic views;

/* lock_views blocks signals and takes views_lock, so that a signal handler can fork or unmap. It returns the previous mask. */
sigset_t lock_views(void);
void unlock_views(const sigset_t *signals);

int view_open(struct view *v, const char *name, size_t size, int flags); /* returns the memory's file */
int view_map(struct view *v, int fd, int place);                         /* view_map, view_at, view_trim and view_drop need the lock */
struct view *view_at(const void *p, size_t size);
void view_trim(struct view *v, char *start, char *end);
bool view_is_read_only(const void *p, size_t size); /* takes no lock */
void view_drop(struct view *v);
int view_unlink(const char *name, int flags);
void views_in_child(void);
