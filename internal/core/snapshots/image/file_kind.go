package image

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// This file explains why a file cannot be read as a snapshot, by recognizing common mistakes. A snapshot file begins with the
// text fileMagic and a version byte.

// wrappers lists the magic numbers of formats in which users may have wrapped a snapshot file, and the command that unwraps each.
var wrappers = []struct{ magic, description, command string }{
	{"\x1f\x8b", "compressed with gzip", "gzip -dc FILE"},
	{"\x28\xb5\x2f\xfd", "compressed with zstd", "zstd -dc FILE"},
	{"\xfd7zXZ\x00", "compressed with xz", "xz -dc FILE"},
	{"BZh", "compressed with bzip2", "bzip2 -dc FILE"},
	{"\x04\x22\x4d\x18", "compressed with lz4", "lz4 -dc FILE"},
	{"PK\x03\x04", "in a zip archive", "unzip -p FILE"},
	{"ZG1hbGxvYyBzbmFwc2hvdA", "encoded in base64", "base64 -d FILE"},
	{"age-encryption.org/", "encrypted with age", "age -d FILE"},
	{"-----BEGIN PGP", "encrypted with gpg", "gpg -d FILE"},
}

// These limit how many bytes of an unrecognized file an error message quotes.
const (
	maxQuotedPrefix   = 40
	maxQuotedResponse = 200
)

// notASnapshot returns an error that identifies a file that starts with b and is not a snapshot file.
func notASnapshot(b []byte) error {
	if len(b) == 0 {
		return corrupt("the file is empty; the program that was to write it failed or has not started yet")
	}

	for _, w := range wrappers {
		if bytes.HasPrefix(b, []byte(w.magic)) {
			return message.Errorf(message.InvalidArgument, "the file is %s; unpack it first with `%s > heap.snap`, and use that file", w.description, w.command)
		}
	}
	if len(b) < len(fileMagic)+1 && bytes.HasPrefix([]byte(fileMagic), b) { // the file ends within its header
		return corrupt("the snapshot file is truncated: it is only %s long; copy or save it again", message.SizeText(uint64(len(b))))
	}

	// A snapshot file may have been converted to another text encoding or to other line endings. Only its beginning has to
	// decode.
	if plain, err := text.Decode(b); err == nil || len(plain) > 0 {
		lines := bytes.ReplaceAll(plain, []byte("\r\n"), []byte("\n"))
		if bytes.HasPrefix(lines, []byte(strings.TrimSpace(fileMagic))) {
			return textModeError()
		}
	}

	if b[0] == '{' && bytes.Contains(b, []byte(`"error"`)) {
		response := strings.TrimSpace(string(b[:min(len(b), maxQuotedResponse)]))
		return message.Errorf(message.InvalidArgument, "not a snapshot file: it contains an HTTP error response: %s", message.Quote(response))
	}
	prefix := string(b[:min(len(b), maxQuotedPrefix)])
	return message.Errorf(message.InvalidArgument, "not a snapshot file: it starts with %s; use `snap save` to create one", message.Quote(prefix))
}

func textModeError() error {
	return corrupt("the snapshot file was altered by a text editor or a text-mode transfer; copy the original again in binary mode")
}

// damaged returns the error for a frame with a wrong checksum or length.
func (f *FileReader) damaged(frame []byte) error {
	// A text editor replaces invalid UTF-8, which is common in a snapshot, with U+FFFD. A frame that is valid UTF-8 and contains
	// that character has therefore most likely been through an editor.
	for cut := range utf8.UTFMax { // the frame may end within a character
		isText := cut < len(frame) && utf8.Valid(frame[:len(frame)-cut])
		if isText && bytes.Contains(frame, []byte(string(utf8.RuneError))) {
			return textModeError()
		}
	}
	return corrupt("the snapshot file is corrupt: checksum mismatch near byte %d (the data before it is intact); use another copy", f.read)
}
