/* The vDSO is code that the kernel maps into every process, so that calls such as clock_gettime need not enter the kernel. */
#pragma once

/* redirect_vdso makes a writable copy of rank 0's vDSO work on this rank. */
void redirect_vdso(char *image);
