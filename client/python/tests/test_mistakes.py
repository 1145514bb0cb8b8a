import pytest

import dmalloc


def test_arguments_of_the_wrong_type(heap, name):
    with pytest.raises(TypeError, match="type names"):
        heap.create_table(name, keys=str, values=int)
    with pytest.raises(TypeError, match="invalid ttl '5s': expected a number of seconds"):
        heap.create_table(name).put("k", 1, ttl="5s")


def test_a_namespace_used_like_a_table(heap, name):
    space = heap.create_namespace(name)
    with pytest.raises(dmalloc.Missing, match="is a namespace"):
        heap.table(name)
    with pytest.raises(TypeError, match="expected the Document"):
        space.put("a", [], if_match=space.put("a", []).rev)
