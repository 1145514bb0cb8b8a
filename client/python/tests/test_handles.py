import pytest

import dmalloc

STALE_USES = {
    "read": lambda heap, block: block.read(),
    "write": lambda heap, block: block.write(b"stale", 3),
    "fetch_add": lambda heap, block: block.fetch_add(8, 1),
    "compare_and_swap": lambda heap, block: block.compare_and_swap(8, 0, 1),
    "set_name": lambda heap, block: block.set_name("stale"),
    "free": lambda heap, block: block.free(),
    "read_batch": lambda heap, block: heap.read_batch([(block, 0, 8)]),
    "write_batch": lambda heap, block: heap.write_batch([(block, 0, b"stale")]),
    "free_batch": lambda heap, block: heap.free_batch([block]),
    "transaction read": lambda heap, block: heap.atomically(lambda tx: tx.block(block).load(0)),
    "transaction write": lambda heap, block: heap.atomically(lambda tx: tx.block(block).store(0, 1)),
    "transaction free": lambda heap, block: heap.atomically(lambda tx: tx.block(block).free()),
}
SOURCES = {
    "malloc": lambda heap: heap.malloc(48),
    "malloc_batch": lambda heap: heap.malloc_batch([48])[0],
    "transaction": lambda heap: heap.atomically(lambda tx: tx.malloc(48)).committed,
    "name": lambda heap: heap.malloc(48, name="soon-freed") and heap.block("soon-freed"),
    "listing": lambda heap: next(iter({heap.malloc(48)} & set(heap.blocks()))),
}


@pytest.mark.parametrize("source", SOURCES)
def test_a_block_never_reaches_the_next_allocation_at_its_address(direct, source):
    block = SOURCES[source](direct)
    block.store(0, 7)
    direct.block(block.address).free()  # as another program would: `block` does not learn of it
    made = [direct.malloc(48)]
    while made[-1].address != block.address and len(made) < 500:
        made.append(direct.malloc(48))
    other = made[-1]
    assert other.address == block.address and other != block

    for use in STALE_USES.values():
        with pytest.raises(dmalloc.Error) as refusal:
            use(direct, block)
        error = refusal.value.errors[0] if isinstance(refusal.value, dmalloc.BatchError) else refusal.value
        assert error.code in ("not_allocated", "already_free")
    assert bytes(other) == bytes(48) and "stale" not in direct.names()
    direct.free_batch(made)


def test_a_stale_block_in_a_batch_does_not_borrow_the_check_of_its_successor(direct):
    stale = direct.malloc(80)
    direct.block(stale.address).free()
    made = [direct.malloc(80)]
    while made[-1].address != stale.address and len(made) < 500:
        made.append(direct.malloc(80))
    writes = [(stale, 0, b"stale"), (made[-1], 8, b"new")]
    for order in (writes, writes[::-1]):
        made[-1].write(bytes(80))
        failure = pytest.raises(dmalloc.BatchError, direct.write_batch, order).value
        assert len(failure.errors) == 1
        assert isinstance(failure.errors[order.index(writes[0])], dmalloc.NotAllocated)
        assert made[-1].read(0, 11) == bytes(8) + b"new"
    direct.free_batch(made)
