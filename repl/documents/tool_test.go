package documents

import (
	"bytes"
	"strings"
	"testing"

	"dmalloc/message"
)

// What a tool prints for people is what programs and other tools read: an entry and a change have a line each.
func TestDocumentTool(t *testing.T) {
	files := map[string]string{
		"old.json": `{"_id":"p","entries":[{"_id":"a","_sig":"1","text":"one, [two]"},{"_id":"b","_sig":"1"}]}`,
		"new.json": "\ufeff{\r\n\"_id\":\"p\",\r\n\"entries\":[{\"_id\":\"b\",\"_sig\":\"1\"},{\"_id\":\"c\",\"_sig\":\"1\",\"text\":\"\u202e \\u001b[2J\"}]}",
	}
	read := func(name string) ([]byte, error) {
		if text, there := files[name]; there {
			return []byte(text), nil
		}
		return nil, message.Errorf(message.InvalidArgument, "no file %s", name)
	}
	for _, x := range []struct{ words, file, want string }{
		{"diff old.json new.json", "changes.json", "[\n  [\"-\",\"a\"],\n  [\"+\",1,{\"_id\":\"c\",\"_sig\":\"1\",\"text\":\"\\u202e \\u001b[2J\"}]\n]\n"},
		{"replay old.json changes.json", "again.json", "{\n  \"_id\":\"p\",\n  \"_head\":null,\n  \"_next\":null,\n  \"_hash\":\"1010022090\",\n  \"entries\":[\n    {\"_id\":\"b\",\"_sig\":\"1\"},\n" +
			"    {\"_id\":\"c\",\"_sig\":\"1\",\"text\":\"\\u202e \\u001b[2J\"}\n  ],\n  \"__index\":{\"b\":0,\"c\":1}\n}\n"},
		{"hash again.json", "", "1010022090\n"},
		{"hash new.json", "", "1010022090\n"},
		{"diff new.json again.json", "", "[]\n"},
	} {
		var out bytes.Buffer
		if err := Tool(&out, strings.Fields(x.words), read, false); err != nil || out.String() != x.want {
			t.Errorf("%s printed\n%s\nnot\n%s%v", x.words, out.String(), x.want, err)
		}
		files[x.file] = out.String()
	}
	for words, want := range map[string]string{"hash new.json": `{"cmd":"doc","ok":true,"hash":"1010022090","ms":`, "hash other": `{"cmd":"doc","ok":false,"error":{"code":"invalid_argument","message":"no file other"},"ms":`} {
		var out bytes.Buffer
		if err := Tool(&out, strings.Fields(words), read, true); !strings.HasPrefix(out.String(), want) || (err == nil) != strings.Contains(want, "true") {
			t.Errorf("%s: %s, %v", words, out.String(), err)
		}
	}
	for words, want := range map[string]string{"merge": "valid tools: hash, index", "diff old.json": "TO is missing; usage: doc tool diff FROM TO", "hash old.json new.json": `unexpected argument "new.json"`, "synced old.json": "ID is missing"} {
		if err := Tool(&bytes.Buffer{}, strings.Fields(words), read, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", words, err)
		}
	}
}
