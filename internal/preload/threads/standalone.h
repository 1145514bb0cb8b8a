/* The replacements for the C library have its declarations, apart from this one. */
#pragma once

void destroy_specific(void); /* runs the destructor of pthread_key_create, for a thread that ends */
