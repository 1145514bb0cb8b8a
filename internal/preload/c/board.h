/* The board: a memory file that a node's programs share with mapd. Package board has the same layout, and states its rules. */
#pragma once
#include "base.h"

/* From its high bits to its low ones, a thread's owner ID has the node, the index of its slot, and SLOT_SHIFT random bits. */
enum { BUCKET_BITS = 12, SLOT_BITS = 14, SLOT_SHIFT = 38 };

/* Each thread that uses a lock in shared memory has a slot. */
struct slot {
	union {
		pthread_mutex_t life; /* a robust mutex that the thread holds until it exits */
		char padding[40];
	};
	_Atomic uint64_t id;          /* the thread's owner ID */
	const void *volatile locking; /* the word of the mutex that it is locking or unlocking, or NULL */
	volatile uint32_t pid;
	volatile uint32_t held; /* the number of robust mutexes that it holds */
};

struct board {
	_Atomic uint64_t changes;
	_Atomic uint64_t pinning;
	_Alignas(4096) _Atomic uint32_t buckets[1 << BUCKET_BITS];
	struct slot slots[1 << SLOT_BITS];
};

extern struct board *_Atomic board;

int board_attach(int fd, uint64_t session, uint64_t node); /* the caller holds the lock of the views */
void board_in_child(void);

struct slot *own_slot(void); /* of this thread; the board must be attached */

/* These take the owner ID of a thread. The second is only for a thread on this node. */
bool is_local_owner(uint64_t id);
bool is_local_owner_alive(uint64_t id);
