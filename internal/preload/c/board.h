/* The board: a memory file that a node's programs share with mapd. Package board has the same layout, and states its rules. */
#pragma once
#include "base.h"

enum { BUCKET_BITS = 12, SLOT_BITS = 14, SLOT_SHIFT = 38 };

struct slot {
	union {
		pthread_mutex_t life;
		char padding[40];
	};
	_Atomic uint64_t id;
	const void *volatile locking;
	volatile uint32_t pid, held;
};

struct board {
	_Atomic uint64_t changes, holding;
	_Alignas(4096) _Atomic uint32_t buckets[1 << BUCKET_BITS];
	struct slot slots[1 << SLOT_BITS];
};

extern struct board *_Atomic board;

int board_attach(int fd, uint64_t session, uint64_t node); /* the caller holds the lock of the views */
void board_in_child(void);

struct slot *own_slot(void); /* of this thread; the board must be attached */
bool is_local_owner(uint64_t id), is_local_owner_alive(uint64_t id);
