/* Chooses the rank on which a new thread runs. A thread never moves afterwards. */
#pragma once

/* placement_start divides the threads among the ranks. Rank 0 calls it after machines_compare, and before the program runs. */
void placement_start(void);

/* place_thread returns the rank for the program's next thread. */
int place_thread(void);
