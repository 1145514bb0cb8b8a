/* The image is all memory that the program has when the loader is done: its code, its libraries, their variables, and the stack
 * of its first thread. Rank 0 moves it to the heap, and every rank maps it at the same addresses.
 *
 * image_publish and image_map run on a worker, while no other thread touches the image. */
#pragma once
#include "job.h"

/* image_publish copies the memory in the survey to the heap. Only rank 0 calls it. */
void image_publish(void);

/* image_map replaces whatever this rank has at the image's addresses with the copy in the heap. */
void image_map(void);

/* image_tls_span returns the tls_span of rank 0, once the image is published. */
size_t image_tls_span(void);
