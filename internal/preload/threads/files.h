/* Rank 0's table of descriptors belongs to the program, but also has a few of the library's. This keeps the two apart. */
#pragma once
#include "job.h"

enum { CLOSE_RANGE = 436 }; /* a system call, which older headers lack */

/* spare_own_descriptors precedes a system call of the program on this rank. It makes the library's descriptors appear not to be
 * open to the calls that close or replace some. It returns true if it has stored the call's result, and false if the kernel must
 * still make the call. */
bool spare_own_descriptors(long number, const long args[6], long *result);

/* files_isolate makes the library's later requests to mapd use a separate table. Otherwise their connections would take the
 * lowest free number for a moment, which the program may expect from its next open. Rank 0 calls it before the program starts. */
void files_isolate(void);
