/* Gives some small blocks of malloc whole pages, so that threads on different ranks do not compete for a page by accident. */
#pragma once
#include <stddef.h>

/* padded returns the size to allocate for a request. site is the address of the program's call. */
size_t padded(size_t size, const void *site);
