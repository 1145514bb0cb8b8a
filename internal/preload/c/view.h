/* A view is a mapping of a shared memory in this process. Like the kernel's mappings, a view is split when a part
 * of it changes. */
#pragma once
#include "base.h"

struct view {
	uint64_t address, token, size, claim; /* from mapd's reply to OPEN; the parts of a split view have the same claim */
	char *start;
	size_t offset, length;
	int prot, key;  /* key is that of pkey_mprotect, or 0 */
	void *file;     /* without userfaultfd, pages are copied, and this mapping of the memory's file keeps the claim alive */
	int opens;      /* the reference count of dm_open; 0 if mmap created the view */
	bool read_only; /* its descriptor was opened with O_RDONLY */
	bool unforked;  /* MADV_DONTFORK */
	bool few_calls; /* see user_faults_only */
	struct lock_state {
		uint64_t changes, accepted; /* from mapd's reply to USE_LOCKS; changes is 0 before the first */
		bool robust;
	} locks;
};

/* The views in address order. Using them directly needs the lock. */
extern struct view *_Atomic views;
extern _Atomic size_t view_count;

/* If the program may not have a full userfaultfd, views with few_calls settle for one that does not serve system calls. */
extern __attribute__((visibility("hidden"))) bool user_faults_only;
extern char why_user_faults_only[sizeof error_text];

extern _Atomic uint32_t pid_for_mapd; /* this process's ID in the namespace of mapd, as of the last OPEN */

/* lock_views blocks signals and takes the lock, so that a signal handler can fork or unmap. It returns the previous mask. */
sigset_t lock_views(void);
void unlock_views(const sigset_t *signals);

/* near_view is a quick test that is false for most private memory: whether any view was ever in the same 4 GiB. */
extern __attribute__((visibility("hidden"))) bool view_regions[1 << 15];
static inline bool near_view(const void *p) {
	return __builtin_expect(view_regions[((uintptr_t)p >> 32) % sizeof view_regions], 0);
}

/* view_find copies the first view that overlaps a range. It takes no lock, and is async-signal-safe. */
bool view_find(const void *p, size_t size, struct view *v);

/* view_next replaces a view with the next one by address, as view_find does. A view of zeros comes before the first. */
static inline bool view_next(struct view *v) {
	return view_find((void *)((uintptr_t)v->start + v->length), SIZE_MAX, v);
}

/* In these functions, place is 0, MAP_FIXED or MAP_FIXED_NOREPLACE. */
int view_open(struct view *v, const char *name, size_t size, int flags); /* returns the memory's file */
int view_unlink(const char *name);
void *view_mmap(struct view v, int place); /* opens and maps a memory by its address and token; returns MAP_FAILED on failure */

/* These need the lock. */
int view_map(struct view *v, int fd, int place);
bool views_reserve(void); /* makes space for the next view_map, views_change or views_remove */
void views_change(void *at, size_t size, void (*change)(struct view *, const void *), const void *argument);
void views_remove(void *at, size_t size); /* the program has unmapped or replaced the range */

/* The first of these takes the lock, and the others release it. */
void views_before_fork(void);
void views_in_parent(void);
void views_in_child(bool shares_files);
