"""Derives columns from a table of random numbers, and summarizes them. Argument: the number of rows."""
import sys
import time

import numpy as np

rows = int(sys.argv[1])
began = time.perf_counter()
rng = np.random.default_rng(1)
columns = [rng.normal(i, 1 + i, rows) for i in range(8)]
scores = [(c - c.mean()) / c.std() for c in columns]
summary = []
for x, y in zip(scores[::2], scores[1::2]):
    distance = np.sqrt(x * x + y * y)
    counts, _ = np.histogram(distance, bins=100)
    summary += [(x * y).mean(), np.sort(distance)[rows // 2], distance[x > 0].sum(), counts.max()]
took = time.perf_counter() - began
checksum = hash(tuple(round(float(v), 6) for v in summary))
