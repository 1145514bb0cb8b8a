package replay

import (
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"testing"

	"dmalloc/message"
)

// This file defines the files of the corpus. They are never rewritten, so a field must keep its name and its meaning.

// log is the history of one state machine, with what the released code made of it.
type log struct {
	Name  string
	Large bool `json:",omitzero"` // it takes long to replay; such logs are the last in their file
	Start start
	Steps []step
}

// start describes an empty company, or the settings from which the first directory is computed.
type start struct {
	Company  *companyConfig `json:",omitzero"`
	Settings jsontext.Value `json:",omitzero"` // a message.Settings
	Hosts    []string       `json:",omitzero"`
}

type companyConfig struct {
	ID         message.CompanyID
	Capacity   uint64
	Cluster    string
	Thresholds thresholds `json:",omitzero"`
}

// thresholds is the part of message.Thresholds that a log may set.
type thresholds struct{ RetryRecords int }

// step has exactly one of Entry, Recover and State.
type step struct {
	Release int    // the newest format of the release that took this step
	Entry   *entry `json:",omitzero"`
	Recover uint64 `json:",omitzero"` // the company is recovered, and this is the first index of its new generation
	State   *state `json:",omitzero"`
}

type entry struct {
	Index   uint64
	Bytes   []byte
	Replies []reply  // one for each message
	Roots   []string `json:",omitzero"` // of the heap snapshots that the entry has captured
}

type state struct {
	Checksum string // a company's is the one that `verify` compares, and the directory's is the hash of its Raft snapshot
	Snapshot []byte `json:",omitzero"` // the Raft snapshot, at some points only
}

// reply is the result of one message.
type reply struct {
	Code uint8  `json:",omitzero"`
	Text string `json:",omitzero"` // as the state machine produces it, before any rewording
	operands
}

type operands struct {
	Address uint64 `json:",omitzero"`
	Size    uint64 `json:",omitzero"`
	Value   uint64 `json:",omitzero"`
	Token   uint64 `json:",omitzero"`
	Length  uint64 `json:",omitzero"`
	Leaf    uint64 `json:",omitzero"`
	Earlier uint64 `json:",omitzero"` // how many entries earlier the request was first applied
	Txn     string `json:",omitzero"`
	Blocks  string `json:",omitzero"`
	Data    string `json:",omitzero"` // its length and the start of its hash
}

// replyOf describes the reply a to a message of the entry at index.
func replyOf(a *message.Message, text string, index uint64) reply {
	o := operands{
		Address: uint64(a.Address),
		Size:    a.Size,
		Value:   a.Value,
		Token:   a.Token,
		Length:  a.Length,
		Leaf:    a.Low,
		Earlier: index - a.Index,
	}
	if !a.Txn.IsZero() {
		o.Txn = fmt.Sprintf("%s/%d", hex.EncodeToString(a.Txn.Client[:]), a.Txn.Seq)
	}
	for _, b := range a.Blocks {
		o.Blocks += fmt.Sprintf("(%x %d %d %x)", uint64(b.Address), b.Size, uint64(b.Company), uint64(b.Behind))
	}
	if len(a.Data) > 0 {
		sum := sha256.Sum256(a.Data)
		o.Data = fmt.Sprintf("%d:%x", len(a.Data), sum[:8])
	}
	return reply{Code: uint8(a.Status), Text: text, operands: o}
}

// corpusFile returns the file with the logs that end in the release of a format.
func corpusFile(release int) string {
	return filepath.Join(*corpusDir, fmt.Sprintf("release-%d.jsonl.gz", release))
}

// readLogs yields the logs of a release one at a time, because some are large once they are decompressed.
func readLogs(t *testing.T, release int) iter.Seq[*log] {
	return func(yield func(*log) bool) {
		f, err := os.Open(corpusFile(release))
		if err != nil {
			t.Fatalf("the release of format %d has no logs: %v; record them as doc.go describes", release, err)
		}
		defer f.Close()
		unzipped, err := gzip.NewReader(f)
		if err != nil {
			t.Fatalf("read %s: %v", f.Name(), err)
		}

		in := jsontext.NewDecoder(unzipped)
		for {
			var l log
			err := json.UnmarshalDecode(in, &l, json.RejectUnknownMembers(true))
			if errors.Is(err, io.EOF) {
				return
			}
			if err != nil {
				t.Fatalf("read %s: %v", f.Name(), err)
			}
			if !yield(&l) {
				return
			}
		}
	}
}

// writeLogs writes the file of a release, with one log on each line.
func writeLogs(release int, logs iter.Seq[*log]) (err error) {
	f, err := os.Create(corpusFile(release))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	zipped, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	if err != nil {
		return err
	}

	out := jsontext.NewEncoder(zipped)
	for l := range logs {
		if err := json.MarshalEncode(out, l); err != nil {
			return err
		}
	}
	return zipped.Close()
}
