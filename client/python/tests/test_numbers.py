import copy
import json

import pytest

from dmalloc import Document, Edit, _numbers, _wire

NUMBERS = ["1234567890123456789", "0.1234567890123456789", "9007199254740993.0", "1e-400", "1.0"]


@pytest.mark.parametrize("number", NUMBERS)
def test_writing_an_entry_back_keeps_its_numbers(number):
    members = f'"n":{number},"deep":[{{"n":{number}}}]'
    document = Document.from_json(_numbers.loads(f'{{"entries":[{{"_id":"a","_sig":"s",{members}}}]}}'))
    entry = copy.deepcopy(document.entry("a"))
    assert entry["n"] == json.loads(number)
    edit = Edit().replace({**entry, "done": True})
    assert _wire.dumps(edit).decode() == f'[["M",{{"_id":"a",{members},"done":true}},"s"]]'
