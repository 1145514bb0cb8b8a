/* The replacements for the C library use its declarations. This is the only function that they add. */
#pragma once

/* destroy_specific runs the destructor of pthread_key_create, for a thread that ends. */
void destroy_specific(void);
