"""Reads a malloc buffer that is partly paged out. Arguments: miss or scan, its size, the --keep limit, seconds."""
import ctypes
import random
import statistics
import sys
import time

PAGE, BLOCK = 4096, 64 << 10
WORDS = PAGE // 8
mode, size, keep, seconds = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), float(sys.argv[4])
size -= size % BLOCK
pages = size // PAGE

libc = ctypes.CDLL(None, use_errno=True)
libc.malloc.restype, libc.malloc.argtypes = ctypes.c_void_p, [ctypes.c_size_t]
libc.mincore.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_char_p]


def resident(first, count):
    """Counts the resident pages in a range of the buffer, without touching them."""
    flags = ctypes.create_string_buffer(count)
    if libc.mincore(base + first * PAGE, count * PAGE, flags):
        raise OSError(ctypes.get_errno(), "mincore failed")
    return count - flags.raw.count(0)


base = libc.malloc(size + PAGE) or sys.exit("cannot allocate the buffer")
base += -base % PAGE
data = memoryview((ctypes.c_char * size).from_address(base)).cast("B")
words = data.cast("Q")
rng = random.Random(1)
expected = bytearray()  # the first word of each page
for at in range(0, size, BLOCK):
    block = rng.randbytes(BLOCK)
    data[at:at + BLOCK] = block
    expected += memoryview(block).cast("Q")[::WORDS].tobytes()

# Eviction may lag behind the writes. The slack allows for a pager that has a minimum resident size.
deadline = time.monotonic() + 120
while resident(0, pages) * PAGE > keep + (1 << 20):
    if time.monotonic() > deadline:
        sys.exit("the buffer was not paged out within 120 s")
    time.sleep(0.02)

if mode == "scan":
    began = time.perf_counter()
    found = words[::WORDS].tobytes()
    took = time.perf_counter() - began
    if found != expected:
        sys.exit("the scan read wrong data")
    print("result", took)
else:
    clock, times = time.perf_counter_ns, []
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline or not times:
        page = rng.randrange(pages)
        if resident(page, 1):
            continue
        index = page * WORDS
        began = clock()
        word = words[index]
        times.append(clock() - began)
        if word.to_bytes(8, sys.byteorder) != expected[8 * page:8 * page + 8]:
            sys.exit(f"page {page} has wrong data")
    print("result", statistics.median(times) / 1e3)
