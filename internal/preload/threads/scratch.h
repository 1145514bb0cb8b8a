/* A scratch file is one that the program has created in /dev/shm. The program may map it with MAP_SHARED. The mapping is then a
 * copy in the heap, which is saved to the file by munmap, msync and exit. In between, the file itself is out of date, so any
 * other use of its contents ends the program. */
#pragma once
#include "trap.h"

/* note_opened_file marks a descriptor that the program has just opened, if its file is a new scratch file. */
void note_opened_file(const char *path, long flags, int fd);

/* check_busy_file refuses the program if its open has failed with EWOULDBLOCK only because it has mapped that file. */
void check_busy_file(int directory, const char *path);

/* is_scratch_file reports whether a descriptor is marked, and no other process has received it. */
bool is_scratch_file(int fd);

/* maps_scratch_files reports whether any scratch file is mapped. */
bool maps_scratch_files(void);

/* map_scratch_file copies a part of a file to new pages. They must stay readable until they are unmapped. */
void map_scratch_file(char *start, size_t size, int fd, long offset);
void unmap_scratch_file(char *start);

/* unmap_scratch_pages saves some pages of one mapped file for the last time. The rest of the file stays mapped. */
void unmap_scratch_pages(char *start, char *end);

/* save_scratch_files saves the files whose mappings overlap the addresses from start to just before end. */
void save_scratch_files(uintptr_t start, uintptr_t end);

/* check_scratch_use refuses a trapped call that would use the contents of a mapped scratch file, or pass on its descriptor. */
void check_scratch_use(const struct trap *t);
