/* The launcher turns off address randomization, so that code has the same address in all ranks. A pointer to one rank's private
 * memory would then be valid in the others too, and silently refer to their own data. Each rank therefore gets its own addresses
 * for malloc, mmap and its stacks. Global variables, and what libc allocates for itself, remain at the same addresses. */
#pragma once

void ranks_apart(void); /* before the heap starts */
