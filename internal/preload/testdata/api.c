/* The declarations of every released dmalloc.h. This file stops compiling if one is removed or changed. Only add to it. */
#include "dmalloc.h"

#define PIN(condition) _Static_assert(condition, #condition)
#define TYPE(name, type) PIN(__builtin_types_compatible_p(__typeof__(&name), __typeof__(type) *))
#define STRUCT(name, size, alignment) PIN(sizeof(name) == size && _Alignof(name) == alignment)
#define FIELD(name, field, type, offset) TYPE(((name *)0)->field, type); PIN(offsetof(name, field) == offset)

PIN(DM_READ == 0);
PIN(DM_WRITE == 1);
PIN(DM_CREATE == 4);
PIN(DM_EXCL == 8);

STRUCT(dm_lock_t, 4, 4);
FIELD(dm_lock_t, state, uint32_t, 0);
STRUCT(dm_barrier_t, 8, 4);
FIELD(dm_barrier_t, arrived, uint32_t, 0);
FIELD(dm_barrier_t, round, uint32_t, 4);

TYPE(dm_rank, int(void));
TYPE(dm_ranks, int(void));
TYPE(dm_malloc, void *(size_t size));
TYPE(dm_calloc, void *(size_t count, size_t size));
TYPE(dm_realloc, void *(void *p, size_t size));
TYPE(dm_free, void(void *p));
TYPE(dm_root, void *(size_t size));
TYPE(dm_open, void *(const char *name, size_t size, int flags));
TYPE(dm_close, int(void *p));
TYPE(dm_size, size_t(const void *p));
TYPE(dm_unlink, int(const char *name));
TYPE(dm_get, int(const void *p, size_t size, int mode));
TYPE(dm_put, int(const void *p, size_t size));
TYPE(dm_pin, int(const void *p, size_t size, int mode));
TYPE(dm_sync, int(const void *p, size_t size));
TYPE(dm_fence, int(void));
TYPE(dm_wait, int(const uint32_t *word, uint32_t value, int milliseconds));
TYPE(dm_wake, int(const uint32_t *word, int count));
TYPE(dm_accept, int(const void *p));
TYPE(dm_lock, int(dm_lock_t *lock));
TYPE(dm_unlock, int(dm_lock_t *lock));
TYPE(dm_barrier, int(dm_barrier_t *barrier, uint32_t parties));
TYPE(dm_error, const char *(void));
