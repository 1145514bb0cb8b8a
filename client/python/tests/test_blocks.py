import array
from concurrent.futures import ThreadPoolExecutor

import pytest

import dmalloc


def test_slices_behave_like_a_bytearray(heap, rng):
    block, model = heap.malloc(50), bytearray(50)
    for _ in range(40):
        span = slice(*(rng.choice([None, rng.randrange(-60, 60)]) for _ in range(2)))
        block[span] = model[span] = rng.randbytes(len(model[span]))
        index = rng.randrange(-50, 50)
        block[index] = model[index] = rng.randrange(256)
        assert (block[span], block[index], bytes(block)) == (model[span], model[index], model)


def test_mistakes_do_not_reach_the_neighbours(direct):
    block = direct.malloc(16)
    for offset in (-17, 16, 4096):
        pytest.raises(IndexError, block.__getitem__, offset)
        pytest.raises(dmalloc.OutOfBounds, block.write, b"x", offset)
    pytest.raises(dmalloc.OutOfBounds, block.fetch_add, 16, 1)
    pytest.raises(dmalloc.OutOfBounds, block.read, 0, 2**60)
    pytest.raises(ValueError, block.__setitem__, slice(0, 2), b"abc")
    pytest.raises(ValueError, block.__getitem__, slice(0, 4, 2))
    pytest.raises(ValueError, block.load, 4)
    pytest.raises(ValueError, block.store, 0, 2**64)
    pytest.raises(TypeError, block.store, 0, 1.5)
    pytest.raises(TypeError, block.write, "text")
    pytest.raises(TypeError, block.readinto, b"read-only")
    assert bytes(block) == bytes(16)
    block.free()
    direct.malloc(16)
    pytest.raises(dmalloc.NotAllocated, block.write, b"x")
    pytest.raises(dmalloc.AlreadyFree, block.free)


def test_buffers(heap):
    block, out = heap.malloc(32, acks="all"), array.array("d", [0, 0])
    block.write(memoryview(array.array("d", [1, 2, 3, 4]))[::2], 8)
    assert block.readinto(out, 8) == 16 and list(out) == [1, 3]


def test_large_transfer(heap, rng):
    data = rng.randbytes((20 << 20) + 3)
    block = heap.malloc(len(data) + 5)
    block[5:] = data
    same = bytes(block) == bytes(5) + data  # pytest would take minutes to show a difference
    assert same
    block.free()


def test_words_are_exact(heap):
    block = heap.malloc(16)
    block.store(8, 2**64 - 2)
    assert block.fetch_add(8, 3) == 2**64 - 2
    assert block.fetch_add(8, -2) == 1
    assert block.load(8, signed=True) == -1
    assert block.compare_and_swap(8, -1, 2**53 + 1)
    assert not block.compare_and_swap(8, 2**53, 0)
    assert block.load(8) == 2**53 + 1


def test_names(heap, name):
    before = set(heap.blocks())
    block = heap.malloc(24, name=name)
    assert set(heap.blocks()) - before == {block}
    assert heap.block(name) == heap.block(block.address + 9) == block
    pytest.raises(dmalloc.Taken, heap.malloc, 8, name=name)
    heap.remove_name(name)
    pytest.raises(dmalloc.NotAllocated, heap.block, name)
    block.set_name(name)
    assert heap.names()[name] == block.address
    for text in (hex(block.address), "", "..", name + "/cas", name + "+8", name + "\n"):
        pytest.raises(dmalloc.InvalidArgument, heap.block, text)
    block.free()
    assert name not in heap.names()


def test_registers(heap, rng):
    for value in (b"", b"\xff\0", "é\0".encode(), rng.randbytes(1 << 20)):
        heap.write_register(2**64 - 1, value)
        assert heap.read_register(2**64 - 1) == value
    pytest.raises(dmalloc.NotWritten, heap.read_register, 2**64 - 2)
    pytest.raises(dmalloc.InvalidArgument, heap.read_register, -1)
    pytest.raises(dmalloc.TooLarge, heap.write_register, 1, bytes(10 << 17))


def test_create_block(heap, name):
    with ThreadPoolExecutor(4) as pool:
        blocks = list(pool.map(lambda _: heap.create_block(name, 8), range(4)))
    assert len(set(blocks)) == 1 and sum(block.created for block in blocks) == 1
    blocks[0].store(0, 7)
    assert heap.create_block(name, 8).load() == 7
    pytest.raises(dmalloc.Taken, heap.create_block, name, 16).match("8 bytes, not 16")
    pytest.raises(dmalloc.Taken, heap.create_block, name, 8, acks="all")


def test_create_block_gives_up_on_a_name_without_a_block(heap, name, monkeypatch):
    def refuse(*_):
        raise dmalloc.Taken("the name is in use")

    monkeypatch.setattr(dmalloc.blocks, "allocate", refuse)
    pytest.raises(dmalloc.Taken, heap.with_timeout(3).create_block, name, 8)
