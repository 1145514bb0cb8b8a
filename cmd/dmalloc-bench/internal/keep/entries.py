"""Builds a dict from strings to strings, and then reads every value. Argument: the number of entries."""
import sys
import time

count = int(sys.argv[1])
began = time.perf_counter()
addresses = {}
for i in range(count):
    addresses[f"user{i}"] = f"{i % 997} Example Street, apartment {i}, {i * 7919 % 100000} Springfield"
checksum = sum(hash(address) for address in addresses.values())
took = time.perf_counter() - began
