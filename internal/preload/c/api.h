/* The implementation of the public header, dmalloc.h. */
#pragma once
#include "base.h"

void pins_in_child(void); /* drops the pins that a child has inherited */
