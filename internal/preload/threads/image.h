/* The image is all memory that the program has when the loader is done: its code, its libraries, their variables, and the stack
 * of its first thread. Rank 0 moves it to the heap, and every rank maps it at the same addresses. */
#pragma once
#include "job.h"

void image_survey(void); /* on rank 0, while the C library can still be used */

/* These run on a worker, while no other thread touches the image. */
void image_publish(void); /* on rank 0 */
void image_map(void);

size_t image_tls_span(void); /* tls_span on rank 0 */
